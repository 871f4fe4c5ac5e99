package browser

import (
	"cmp"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"golang.org/x/net/websocket"
)

// firefoxSettings keep the browser from contacting the internet. The tests use only addresses.
// As on a phone, and in the tests with Chromium, a scroll bar takes no room.
const firefoxSettings = `user_pref("network.dns.disabled", true);
user_pref("network.proxy.type", 0);
user_pref("ui.useOverlayScrollbars", 1);
`

// driverOrigin is the Origin header of the driver's connection, which the WebSocket library always sends.
const driverOrigin = "http://127.0.0.1"

type object = map[string]any

// firefox is a driver that uses WebDriver BiDi.
type firefox struct {
	t        *testing.T
	conn     *websocket.Conn
	complain func(string)
	lastID   int
	tab      string // the ID of the current browsing context
}

// bidiMessage has the fields of responses and events that the driver needs.
type bidiMessage struct {
	ID             int
	Error, Message string
	Params         struct{ Text string } // of the event log.entryAdded
	Result         struct {
		Context          string
		Result           struct{ Value string }
		ExceptionDetails struct{ Text string }
	}
}

// startFirefox starts a browser that ends with the test, and passes its console to complain.
func startFirefox(t *testing.T, complain func(string)) *firefox {
	t.Helper()
	profile := t.TempDir()
	if err := os.WriteFile(filepath.Join(profile, "user.js"), []byte(firefoxSettings), 0o600); err != nil {
		t.Fatal(err)
	}
	process := exec.Command("firefox-esr", "--headless", "--profile", profile,
		"--remote-debugging-port", "0", "--remote-allow-origins", driverOrigin)
	process.Env = append(os.Environ(), "HOME="+profile)
	process.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	if err := process.Start(); err != nil {
		t.Fatalf("install Debian's package firefox-esr: %v", err)
	}
	t.Cleanup(func() {
		_ = syscall.Kill(-process.Process.Pid, syscall.SIGKILL) // with its helper processes
		_ = process.Wait()
	})
	f := &firefox{t: t, conn: connectToFirefox(t, profile), complain: complain}
	t.Cleanup(func() { _ = f.conn.Close() })
	f.send("session.new", object{"capabilities": object{}})
	f.send("session.subscribe", object{"events": []string{"log.entryAdded"}})
	f.newTab()
	f.setViewport(1280, 900)
	return f
}

// connectToFirefox waits until the browser has written its port into its profile, and connects.
func connectToFirefox(t *testing.T, profile string) *websocket.Conn {
	t.Helper()
	var server struct {
		Port int `json:"ws_port"`
	}
	for end := time.Now().Add(patience); server.Port == 0; time.Sleep(50 * time.Millisecond) {
		text, err := os.ReadFile(filepath.Join(profile, "WebDriverBiDiServer.json"))
		if err = cmp.Or(err, json.Unmarshal(text, &server)); err != nil && time.Now().After(end) {
			t.Fatalf("Firefox has not started: %v", err)
		}
	}
	conn, err := websocket.Dial(fmt.Sprintf("ws://127.0.0.1:%d/session", server.Port), "", driverOrigin)
	if err != nil {
		t.Fatal(err)
	}
	return conn
}

// send returns the response to a command.
func (f *firefox) send(method string, params object) bidiMessage {
	f.t.Helper()
	f.lastID++
	err := f.conn.SetDeadline(time.Now().Add(patience))
	err = cmp.Or(err, websocket.JSON.Send(f.conn, object{"id": f.lastID, "method": method, "params": params}))
	for err == nil {
		var m bidiMessage
		err = websocket.JSON.Receive(f.conn, &m)
		switch {
		case err != nil:
		case m.ID != f.lastID:
			f.complain(m.Params.Text)
		case m.Error != "" || m.Result.ExceptionDetails.Text != "":
			err = fmt.Errorf("%s %s%s", m.Error, m.Message, m.Result.ExceptionDetails.Text)
		default:
			return m
		}
	}
	f.t.Fatalf("%s %v: %v", method, params, err)
	return bidiMessage{}
}

func (f *firefox) navigate(url string) {
	f.t.Helper()
	f.send("browsingContext.navigate", object{"context": f.tab, "url": url, "wait": "complete"})
}

func (f *firefox) newTab() {
	f.t.Helper()
	f.tab = f.send("browsingContext.create", object{"type": "tab"}).Result.Context
}

func (f *firefox) evaluate(expression string) string {
	f.t.Helper()
	params := object{"expression": expression, "target": object{"context": f.tab}, "awaitPromise": false}
	return f.send("script.evaluate", params).Result.Result.Value
}

func (f *firefox) typeKeys(keys string) {
	f.t.Helper()
	var actions []object
	for _, key := range keys {
		value := cmp.Or(map[rune]string{'\t': "\ue004", '\r': "\ue007"}[key], string(key))
		actions = append(actions, object{"type": "keyDown", "value": value}, object{"type": "keyUp", "value": value})
	}
	keyboard := object{"type": "key", "id": "keyboard", "actions": actions}
	f.send("input.performActions", object{"context": f.tab, "actions": []object{keyboard}})
}

func (f *firefox) setViewport(width, height int64) {
	f.t.Helper()
	f.send("browsingContext.setViewport", object{"context": f.tab, "viewport": object{"width": width, "height": height}})
}
