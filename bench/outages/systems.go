package outages

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

// A System brings purges from the entry points to the caches.
type System struct {
	Name    string
	About   string
	servers int
	install func(s *shop) error // sets the commands of the machines
}

// Systems lists all systems.
var Systems = []System{
	{"starling", "Starling", 0, installStarling},
	{"loop", "a loop with retries", 0, installLoop},
	{"nats", "NATS, with a flush after each reconnect", 1, installNATS},
	{"jetstream", "JetStream, one replica", 1, installJetStream},
	{"jetstream3", "JetStream, three replicas", 3, installJetStream},
}

// Files has the paths of what the systems need.
type Files struct {
	Starling, NATS, Purger, Cacher string // binaries
	Guide                          string // the page with the configuration of Starling
}

func installLoop(s *shop) error {
	var caches []string
	for _, c := range s.caches {
		caches = append(caches, c.ip)
	}
	for _, m := range s.entries {
		m.command = append([]string{s.Purger, "loop"}, caches...)
	}
	return nil
}

func installNATS(s *shop) error {
	server := installServers(s)[0]
	for _, m := range s.entries {
		m.command = []string{s.Purger, "publish-nats", server}
	}
	for _, c := range s.caches {
		c.command = []string{s.Purger, "subscribe", server}
	}
	return nil
}

func installJetStream(s *shop) error {
	servers := installServers(s)
	routes := "nats://" + strings.Join(servers, ":6222,nats://") + ":6222"
	for _, m := range s.servers {
		m.command = append(m.command, "--jetstream", "--store_dir", m.disk())
		if len(servers) > 1 {
			m.command = append(m.command, "--cluster_name", "shop", "--cluster", "nats://"+m.ip+":6222")
			m.command = append(m.command, "--routes", routes)
		}
	}
	for _, m := range s.entries {
		m.command = append([]string{s.Purger, "publish-stream"}, servers...)
	}
	for _, c := range s.caches {
		c.command = append([]string{s.Purger, "consume", c.name}, servers...)
	}
	return nil
}

// installServers returns the addresses of the servers.
func installServers(s *shop) (servers []string) {
	for _, m := range s.servers {
		m.command = []string{s.NATS, "--name", m.name, "--addr", m.ip, "--http_port", statusPort[1:]}
		m.env = []string{"GOMAXPROCS="} // a central server has a machine of its own
		m.ready = statusPort + "/healthz"
		servers = append(servers, m.ip)
	}
	return servers
}

func installStarling(s *shop) error {
	guide, err := os.ReadFile(s.Guide)
	if err != nil {
		return err
	}
	instance, gateway, err := configurations(string(guide), s.balancer.ip)
	if err != nil {
		return fmt.Errorf("%s: %w", s.Guide, err)
	}
	out, err := exec.Command(s.Starling, "keygen").Output()
	if err != nil {
		return fmt.Errorf("%s keygen: %w", s.Starling, err)
	}
	key := strings.TrimSpace(string(out))
	var instances strings.Builder
	for _, m := range s.machines {
		m.env = []string{
			"NODE=" + m.name, "LISTEN=" + m.ip + ":7827", "PWD=" + s.dir, "STARLING_KEY=" + key, "TOKEN=token-" + key,
			"VARNISH=127.0.0.1" + cachePort, "APP=127.0.0.1" + cachePort, "GATEWAY=",
		}
		file := "instance.yaml"
		if slices.Contains(s.entries, m) {
			file = "gateway.yaml"
			m.env = append(m.env, "GATEWAY="+entryPort)
			m.ready = statusPort + "/readyz"
		} else {
			fmt.Fprintln(&instances, m.ip+":7827")
		}
		m.command = []string{s.Starling, "agent", "--config", filepath.Join(s.dir, file)}
	}
	write := func(name, text string) error { return os.WriteFile(filepath.Join(s.dir, name), []byte(text), 0o600) }
	return errors.Join(
		write("instance.yaml", instance), write("gateway.yaml", gateway), write("instances", instances.String()))
}

var (
	printedBlock = regexp.MustCompile("(?s)<!-- file: starling.yaml -->\n```yaml\n(.*?)```")
	routeSection = regexp.MustCompile(`(?m)^forward:.*\n( .*\n)*`)
)

// configurations returns the configuration that the guide prints, with the address of the purger and a port for
// probes. That of an entry point lacks the routes, because its machine has no cache.
func configurations(guide, purger string) (instance, gateway string, err error) {
	const printedPurger = "127.0.0.2"
	block := printedBlock.FindStringSubmatch(guide)
	if block == nil || !strings.Contains(block[1], printedPurger) || !routeSection.MatchString(block[1]) {
		return "", "", errors.New("want a block starling.yaml with routes, and with the purger " + printedPurger)
	}
	instance = strings.ReplaceAll(block[1], printedPurger, purger) + fmt.Sprintf("http: {listen: %q}\n", statusPort)
	return instance, routeSection.ReplaceAllString(instance, ""), nil
}
