package conformance

import (
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/starlingmesh/starling/cmd/starling/localcluster"
)

// soloName is the node that a scenario configures itself, which `starling dev` does not allow. It has no peers,
// unless the scenario asks for some. They are solo-2 and so on, and a complete list has all of them.
const soloName = "solo"

const (
	// absence is long enough for an ordinary backoff to reach its longest pause.
	absence = 1500 * time.Millisecond
	// glimpse is the longest pause of a library that serves a method, and some time for its attempt.
	glimpse = 150 * time.Millisecond
)

// orderSolo carries out a step that begins with soloName.
func (st *stage) orderSolo(s *step) error {
	if s.words[1] == "configure" {
		return st.configureSolo(s.fields)
	}
	if st.solo == nil {
		return errors.New("the node does not exist before `solo configure`")
	}
	node := st.solo.Nodes()[0]
	switch s.words[1] {
	case "stop":
		node.Stop()
		return nil
	case "start":
		return st.solo.StartSidecar(node)
	}
	number, err := strconv.Atoi(s.words[2])
	if err != nil {
		return err
	}
	switch s.words[1] {
	case "found-by":
		return awaitJointAttempts(node.Socket(), number)
	case "kill":
		st.solo.Nodes()[number-1].Kill()
		return nil
	case "unlist":
		return st.list(slices.Delete(slices.Clone(st.solo.Nodes()), number-1, number))
	default:
		return errors.New("unknown command")
	}
}

// list replaces the complete list. It renames a whole file, so that no node reads a partial one.
func (st *stage) list(nodes []*localcluster.Node) error {
	var lines strings.Builder
	for _, node := range nodes {
		fmt.Fprintln(&lines, node.Address())
	}
	next := st.listFile + ".next"
	if err := os.WriteFile(next, []byte(lines.String()), 0o600); err != nil {
		return err
	}
	return os.Rename(next, st.listFile)
}

// configureSolo starts the node, with these keys added to its configuration.
func (st *stage) configureSolo(keys map[string]any) error {
	peers, _ := strconv.Atoi(encode(keys["peers"])) // without the key, there are none
	st.listFile = filepath.Join(st.TempDir(), "list")
	change := func(name string, s *localcluster.Settings) {
		s.Name = strings.TrimSuffix(strings.Replace(name, "node", soloName, 1), "-1")
		s.Security = "{insecure: true}"
		s.Sources = "[]"
		if peers > 0 {
			s.Sources = fmt.Sprintf("[{kind: file, path: %q, format: list, refresh: 100ms, complete: true}]", st.listFile)
		}
		for key, value := range keys {
			if name, isOfAPI := strings.CutPrefix(key, "api."); isOfAPI {
				s.API += name + ": " + encode(value) + ","
			} else if key != "peers" {
				s.ExtraYAML += key + ": " + encode(value) + "\n"
			}
		}
	}
	options := localcluster.Options{Nodes: 1 + peers, Binary: st.cluster.program, NoApps: true, Change: change}
	solo, err := localcluster.New(options)
	if err != nil {
		return err
	}
	st.solo = solo
	st.Cleanup(func() {
		if err := solo.Close(); err != nil {
			st.Error(err)
		}
	})
	if err := errors.Join(st.list(nil), solo.Start(st.Context()), st.list(solo.Nodes())); err != nil {
		return err
	}
	return solo.Nodes()[0].Client().Close() // its attempts to reconnect would count as those of an application
}

// socket returns the path at which applications find a node.
func (st *stage) socket(node string) string {
	if suffix, isSolo := strings.CutPrefix(node, soloName); isSolo {
		number, _ := strconv.Atoi(strings.TrimPrefix(suffix, "-")) // the first node has no number
		return st.solo.Nodes()[max(number, 1)-1].Socket()
	}
	return st.cluster.sockets[node]
}

// awaitJointAttempts waits until all applications connect within one glimpse of a socket that was absent before.
// A busy machine only needs more rounds. With pauses of up to a second, five applications meet in one of 3,000 rounds.
func awaitJointAttempts(socket string, apps int) error {
	var counts []int
	for end := time.Now().Add(patience); time.Now().Before(end); {
		<-time.After(absence)
		count, err := countAttempts(socket)
		if err != nil || count == apps {
			return err
		}
		counts = append(counts, count)
	}
	return fmt.Errorf("the rounds had %v connections within %v, want %d", counts, glimpse, apps)
}

// countAttempts listens for one glimpse. The connections stay open until its end, so each application counts once.
func countAttempts(socket string) (int, error) {
	end := time.Now().Add(glimpse)
	listener, err := net.ListenUnix("unix", &net.UnixAddr{Name: socket})
	if err != nil {
		return 0, err
	}
	if err := listener.SetDeadline(end); err != nil {
		return 0, errors.Join(err, listener.Close())
	}
	var accepted []net.Conn
	for {
		connection, err := listener.Accept()
		if err != nil {
			break
		}
		accepted = append(accepted, connection)
	}
	err = listener.Close()
	for _, connection := range accepted {
		_ = connection.Close() // nothing was written
	}
	return len(accepted), err
}
