package main

import (
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"

	miekg "github.com/miekg/dns"
	"gopkg.in/yaml.v3"

	"github.com/starlingmesh/starling/internal/testing/freeport"
	"github.com/starlingmesh/starling/internal/testing/quick"
	"github.com/starlingmesh/starling/internal/testing/socketdir"
	"github.com/starlingmesh/starling/rpc/client"
)

// imageUser is the user and the group of Starling's image, see release/image.
const imageUser = 65532

// A composeService has the keys of a service in compose.yaml that the tests use.
type composeService struct {
	Image, Command, User string
	Hostname, Restart    string
	Environment, Volumes []string

	GroupAdd    []string `yaml:"group_add"`
	NetworkMode string   `yaml:"network_mode"`
	DependsOn   []string `yaml:"depends_on"`

	Networks map[string]struct{ Aliases []string }
}

// A composeRecipe is the manual's recipe with a sidecar container.
type composeRecipe struct {
	config            string // starling.yaml
	net, app, sidecar composeService
	volumes           map[string]any
}

func readComposeRecipe(t *testing.T) composeRecipe {
	t.Helper()
	blocks := regexp.MustCompile("(?s)\n## Docker Compose\n.*?```yaml\n(.*?)```.*?```yaml compose.yaml\n(.*?)```")
	found := blocks.FindSubmatch(readPlatforms(t))
	if found == nil {
		t.Fatal("the page has no compose.yaml")
	}
	var file struct {
		Services map[string]composeService
		Volumes  map[string]any
	}
	if err := yaml.Unmarshal(found[2], &file); err != nil {
		t.Fatal(err)
	}
	return composeRecipe{
		config: string(found[1]), volumes: file.Volumes,
		net: file.Services["net1"], app: file.Services["cart1"], sidecar: file.Services["starling1"],
	}
}

// mountedAt returns the volume or the file that the service has at a path.
func (s composeService) mountedAt(path string) string {
	for _, volume := range s.Volumes {
		if parts := strings.Split(volume, ":"); len(parts) > 1 && parts[1] == path {
			return parts[0]
		}
	}
	return ""
}

func TestTheContainersOfTheComposeRecipeShareASocketAndANetwork(t *testing.T) {
	r := readComposeRecipe(t)

	sockets := filepath.Dir(client.DefaultSocket)
	volume := r.sidecar.mountedAt(sockets)
	if _, isDeclared := r.volumes[volume]; !isDeclared || r.app.mountedAt(sockets) != volume {
		t.Errorf("the containers do not share a declared volume at %s", sockets)
	}
	if r.sidecar.NetworkMode != "service:net1" || r.app.NetworkMode != "service:net1" {
		t.Error("the containers must share a network that outlasts both")
	}
	if !slices.Contains(r.app.DependsOn, "starling1") {
		t.Error("the application must stop before its sidecar")
	}
	if r.net.Hostname == "" || r.net.Restart == "" || r.sidecar.Restart == "" || r.app.Restart == "" {
		t.Error("the containers must return after a reboot, and the node must keep its name")
	}
	isQueried := func(alias string) bool { return strings.Contains(r.config, "names: ["+alias+".]") }
	if aliases := r.net.Networks["default"].Aliases; !slices.ContainsFunc(aliases, isQueried) {
		t.Errorf("discovery queries none of the aliases %q", aliases)
	}
	version, err := os.ReadFile("../../VERSION")
	if err != nil {
		t.Fatal(err)
	}
	if want := "ghcr.io/starlingmesh/starling:" + strings.TrimSpace(string(version)); r.sidecar.Image != want {
		t.Errorf("the sidecar's image is %s, but `make image` builds %s", r.sidecar.Image, want)
	}
}

// Processes stand in for the containers, and a temporary directory for the volume.
func TestTheApplicationOfTheComposeRecipeNeedsItsGroupToCall(t *testing.T) {
	quick.SkipHeavy(t)
	if os.Getuid() != 0 {
		t.Skip("only root can start a process of another user")
	}
	t.Parallel()
	r := readComposeRecipe(t)
	socket := r.startSidecar(t)
	user := numericID(t, r.app.User)
	var groups []uint32
	for _, group := range r.app.GroupAdd {
		groups = append(groups, numericID(t, group))
	}
	call := func(groups []uint32, args ...string) ([]byte, error) {
		c := starlingAs(t, &syscall.Credential{Uid: user, Gid: user, Groups: groups}, args...)
		c.Env = []string{"STARLING_SOCKET=" + socket}
		return c.CombinedOutput()
	}

	for _, command := range []string{"await 1", "multicall starling.ping"} {
		if out, err := call(groups, append(strings.Fields(command), "--timeout", patience.String())...); err != nil {
			t.Fatalf("%s with group_add: %v: %s", command, err, out)
		}
	}
	if out, err := call(nil, "status"); err == nil || !strings.Contains(string(out), "permission denied") {
		t.Errorf("want a refusal without group_add, got %v: %s", err, out)
	}
}

// startSidecar runs the command of the sidecar's container as the image's user, and returns the socket.
func (r composeRecipe) startSidecar(t *testing.T) string {
	t.Helper()
	volume := socketdir.New(t)
	if err := os.Chown(volume, imageUser, imageUser); err != nil {
		t.Fatal(err)
	}
	if err := os.Chmod(volume, 0o777|os.ModeSticky); err != nil { // as in the image
		t.Fatal(err)
	}
	socket, file := filepath.Join(volume, "api.sock"), filepath.Join(volume, "starling.yaml")
	const onLoopback = "      nameservers: [%q]\n      port: %d\nlisten: 127.0.0.1:%[2]d\napi: {socket: %s}\n"
	config := r.config + fmt.Sprintf(onLoopback, serveLoopbackName(t), freeport.Reserve(t), socket)
	if err := os.WriteFile(file, []byte(config), 0o644); err != nil {
		t.Fatal(err)
	}
	args := strings.Fields(r.sidecar.Command)
	at := slices.IndexFunc(args, func(arg string) bool { return r.sidecar.mountedAt(arg) == "./starling.yaml" })
	if at < 0 {
		t.Fatalf("the command %q does not read the mounted starling.yaml", r.sidecar.Command)
	}
	args[at] = file

	c := starlingAs(t, &syscall.Credential{Uid: imageUser, Gid: imageUser}, args...)
	c.Env, c.Stderr = []string{}, t.Output()
	if slices.Contains(r.sidecar.Environment, "STARLING_KEY") {
		c.Env = []string{"STARLING_KEY=" + recipeKey}
	}
	if err := c.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Wait() }) // the test's context has killed it
	return socket
}

// starlingAs runs the test's binary through /proc, because another user cannot enter its directory.
func starlingAs(t *testing.T, user *syscall.Credential, args ...string) *exec.Cmd {
	t.Helper()
	c := exec.CommandContext(t.Context(), "/proc/self/exe", args...)
	c.Args[0], c.Dir = "starling", "/"
	c.SysProcAttr = &syscall.SysProcAttr{Credential: user}
	return c
}

func numericID(t *testing.T, text string) uint32 {
	t.Helper()
	id, err := strconv.ParseUint(text, 10, 32)
	if err != nil {
		t.Fatal(err)
	}
	return uint32(id)
}

// serveLoopbackName starts a name server that resolves each name to 127.0.0.1, and returns its address.
func serveLoopbackName(t *testing.T) string {
	t.Helper()
	conn, err := net.ListenPacket("udp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close() })
	respond := func(w miekg.ResponseWriter, query *miekg.Msg) {
		response := new(miekg.Msg).SetReply(query)
		response.Authoritative = true
		if q := query.Question[0]; q.Qtype == miekg.TypeA {
			header := miekg.RR_Header{Name: q.Name, Rrtype: q.Qtype, Class: q.Qclass, Ttl: 600}
			response.Answer = []miekg.RR{&miekg.A{Hdr: header, A: net.IPv4(127, 0, 0, 1)}}
		}
		_ = w.WriteMsg(response) // the sidecar asks again
	}
	go (&miekg.Server{PacketConn: conn, Handler: miekg.HandlerFunc(respond)}).ActivateAndServe()
	return conn.LocalAddr().String()
}
