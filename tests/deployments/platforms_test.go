//go:build linux

package deployments

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"gopkg.in/yaml.v3"

	"github.com/starlingmesh/starling/internal/testing/freeport"
)

// A platform runs three instances by one recipe of the manual.
type platform struct {
	instances []*instance
	reload    string // the command
	// replace deploys an instance again, and returns when the new one is healthy.
	replace func(old *instance, b *balancer) *instance
}

// A recipe starts a platform. edit can change the shop's program.
type recipe func(w *world, edit func(program string) string) *platform

func read(t *testing.T, path string) string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join("..", "..", path))
	must(t, err)
	return string(text)
}

// quote returns the first group of a pattern in a file of the repository.
func quote(t *testing.T, path, pattern string) string {
	t.Helper()
	found := regexp.MustCompile(pattern).FindStringSubmatch(read(t, path))
	if found == nil {
		t.Fatalf("%s has nothing like %s", path, pattern)
	}
	return found[1]
}

const (
	callGuide     = "docs/how-to/call-every-instance.md"
	machineGuide  = "docs/how-to/run-a-sidecar.md"
	platformGuide = "docs/how-to/run-without-kubernetes.md"
)

// guideShop returns the files of the guide's shop.
func guideShop(t *testing.T, edit func(string) string) map[string]string {
	t.Helper()
	file := func(name string) string {
		return quote(t, callGuide, "(?s)<!-- file: "+name+" -->\n```python\n(.*?)```")
	}
	return map[string]string{"shop.py": edit(file("shop.py")), "gunicorn.conf.py": file("gunicorn.conf.py")}
}

func awaitPort(i *instance) {
	i.t.Helper()
	eventually(i.t, func() error { return i.request("GET /probe", nil) })
}

// restarts returns the function that replaces only the application of an instance.
func restarts(stop func(*process), start func(*instance)) func(*instance, *balancer) *instance {
	return func(i *instance, b *balancer) *instance {
		b.remove(i)
		stop(i.app)
		start(i)
		awaitPort(i)
		b.add(i)
		return i
	}
}

// onSystemd has a unit for the sidecar and one for the application. A deployment restarts the second.
func onSystemd(w *world, edit func(string) string) *platform {
	t := w.t
	config := quote(t, machineGuide, "(?s)```yaml\n(.*?)```")
	before := quote(t, machineGuide, `\nExecStartPre=-/usr/bin/(.*)`)
	server := quote(t, machineGuide, `\nExecStart=/usr/bin/(gunicorn .*)`)
	start := func(i *instance) { i.app = i.start(fmt.Sprintf("sh -c '%s; exec %s'", before, server)) }
	p := &platform{
		reload:  quote(t, callGuide, `\n\$ (starling multicall config.reload.*)`),
		replace: restarts((*process).stopGroup, start),
	}
	var contacts []string
	for n := range instances {
		p.instances = append(p.instances, w.newInstance(fmt.Sprint("machine-", n+1), guideShop(t, edit)))
		contacts = append(contacts, p.instances[n].address())
	}
	for _, i := range p.instances {
		i.configure(config, settings{"contacts": contacts})
		i.sidecar = i.start("starling agent -c starling.yaml")
		start(i)
	}
	return p
}

// A service has the keys of a service in compose.yaml that affect its processes.
type service struct {
	Command, Hostname string
	Healthcheck       struct{ Test any }
}

func servicesOf(t *testing.T, text string) map[string]service {
	t.Helper()
	var file struct{ Services map[string]service }
	must(t, yaml.Unmarshal([]byte(text), &file))
	return file.Services
}

// onCompose runs examples/compose. A deployment replaces the container, which has the sidecar and the application.
func onCompose(w *world, edit func(string) string) *platform {
	t, names := w.t, startNameServer(w.t)
	example := func(name string) string { return read(t, "examples/compose/"+name) }
	services := servicesOf(t, example("compose.yaml"))
	start := func(i *instance) {
		names.listed.Store(i.ip, true)
		i.app = i.start(services[i.name].Command)
	}
	p := &platform{reload: quote(t, "examples/compose/README.md", `docker compose exec \w+ (starling multicall .*)`)}
	p.replace = func(i *instance, b *balancer) *instance {
		b.remove(i)
		i.app.stop()
		names.listed.Delete(i.ip)
		b.pass(perSecond / 2) // meanwhile, Docker creates the next container
		start(i)
		test := services[i.name].Healthcheck.Test.([]any) // CMD, the program, an option and its argument
		eventually(t, func() error {
			if err := i.request("GET /health", nil); err != nil {
				return err // it is much cheaper than the real check
			}
			return i.run(fmt.Sprintf("%s %s %q", test[1:]...))
		})
		b.add(i)
		return i
	}
	for _, name := range slices.Sorted(maps.Keys(services)) {
		files := map[string]string{"shop.py": edit(example("shop.py")), "start.sh": example("start.sh")}
		i := w.newInstance(services[name].Hostname, files)
		i.configure(example("starling.yaml"), names.source(w))
		start(i)
		p.instances = append(p.instances, i)
	}
	return p
}

// onComposeWithSidecars has a container for each sidecar. A deployment replaces only the application's.
func onComposeWithSidecars(w *world, edit func(string) string) *platform {
	t, names := w.t, startNameServer(w.t)
	config := quote(t, platformGuide, "(?s)\n## Docker Compose\n.*?```yaml\n(.*?)```")
	services := servicesOf(t, quote(t, platformGuide, "(?s)```yaml compose.yaml\n(.*?)```"))
	start := func(i *instance) { i.app = i.start(services["cart1"].Command) }
	p := &platform{
		reload:  quote(t, platformGuide, `docker compose exec \w+ (starling multicall .*)`),
		replace: restarts((*process).stop, start),
	}
	for n := range instances {
		i := w.newInstance(fmt.Sprint("cart", n+1), guideShop(t, edit))
		i.configure(config, names.source(w))
		names.listed.Store(i.ip, true)
		start(i) // first, as it can happen after a reboot
		i.sidecar = i.start("starling agent -c starling.yaml")
		p.instances = append(p.instances, i)
	}
	return p
}

// onKubernetes has pods like those of the chart. A deployment deletes an old pod when its replacement is ready.
func onKubernetes(w *world, edit func(string) string) *platform {
	t, api := w.t, startAPIServer(w)
	source := quote(t, "docs/strategies/kubernetes.md", "(?s)```yaml\n(.*?)```")
	create := func() (pod *instance, awaitReady func()) {
		pod = w.newInstance(fmt.Sprintf("cart-7d9f8b6c54-x%02dkq", w.addresses), guideShop(t, edit))
		probes := &instance{world: w, name: pod.name, port: strconv.Itoa(freeport.Reserve(t))}
		config := source + "cluster: shop\nsecurity: {key: '${STARLING_KEY}'}\nhttp: {listen: 127.0.0.1:" + probes.port + "}"
		pod.configure(config, settings{"kubeconfig": api.kubeconfig, "port": strconv.Itoa(w.sidecarPort)})
		api.set(pod, podStarts)
		pod.sidecar = pod.start("starling agent -c starling.yaml")
		eventually(t, func() error { return probes.request("GET /startupz", nil) })
		pod.app = pod.start(fmt.Sprintf("gunicorn --preload --workers %d --bind :%s shop:web", workers, manualPort))
		return pod, func() {
			awaitPort(pod)
			eventually(t, func() error { return probes.request("GET /readyz", nil) })
			api.set(pod, podIsReady)
		}
	}
	p := &platform{reload: quote(t, "charts/starling/README.md", `\nkubectl (starling multicall config.reload .*)`)}
	p.replace = func(old *instance, b *balancer) *instance {
		pod, awaitReady := create()
		awaitReady()
		b.pass(perSecond / 2) // kube-proxy hears of the pod when the sidecars do, and must then change its rules
		b.add(pod)
		b.remove(old)
		api.set(old, podTerminates)
		must(t, old.run("starling drain --terminating")) // the sidecar's preStop hook
		old.app.stop()
		old.sidecar.stop()
		api.set(old, podIsDeleted)
		return pod
	}
	var waits []func()
	for range instances {
		pod, awaitReady := create()
		p.instances, waits = append(p.instances, pod), append(waits, awaitReady)
	}
	for _, awaitReady := range waits {
		awaitReady()
	}
	return p
}

func unchanged(program string) string { return program }

// isASGI reports whether a program is the shop with FastAPI.
func isASGI(program string) bool { return strings.Contains(program, "FastAPI") }
