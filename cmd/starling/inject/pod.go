package inject

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	yaml "gopkg.in/yaml.v3"
)

const (
	// annotationPrefix begins the annotations of a pod that change its sidecar.
	annotationPrefix = "starlingmesh.github.io/"
	// sidecarUser is the user of the sidecar in a pod that runs as root. In other pods it is the user of the pod, or of the image.
	sidecarUser = "65532"
	// stateVolume is the volume for state.folder. The one in the pod definition is for pods that have none.
	stateVolume = "starling-state"
	// defaultGrace is the default of terminationGracePeriodSeconds.
	defaultGrace = 30
)

// pod changes a pod or a pod template. claims are the volumeClaimTemplates of its StatefulSet.
func (p *Pod) pod(d *document, pod, claims *yaml.Node, only []string, change *Change) error {
	spec := d.get(pod, "spec")
	if len(items(find(spec, "containers"))) == 0 {
		return errors.New("the pod has no containers")
	}
	if word(spec, "os", "name") == "windows" || word(spec, "nodeSelector", "kubernetes.io/os") == "windows" {
		change.Notes = append(change.Notes, "the sidecar does not run on Windows, so the object was copied unchanged")
		return nil
	}
	if err := p.clash(spec); err != nil {
		return err
	}
	grace := graceOf(spec)
	for _, list := range []string{"initContainers", "containers"} {
		for _, c := range items(d.get(spec, list)) {
			if target(c).Kind != yaml.MappingNode {
				d.refuse(c, "a container must be a map with keys such as name and image")
				continue
			}
			name := word(c, "name")
			if p.isSidecar(c) || len(only) > 0 && !slices.Contains(only, name) {
				continue
			}
			if err := p.application(d, d.own(c), grace, list == "containers", change); err != nil {
				return fmt.Errorf("container %s: %w", name, err)
			}
			change.Containers = append(change.Containers, name)
		}
	}
	if len(change.Containers) == 0 {
		return fmt.Errorf("the pod has no container named %s", strings.Join(only, " or "))
	}
	change.IsFirst = !slices.ContainsFunc(containersOf(spec), p.isSidecar)
	p.noteKeptSockets(spec, change)
	p.removeOtherKind(d, spec)
	change.Notes = append(change.Notes, p.sideEffects(spec)...)
	d.addItems(spec, "containers", "name", p.fitted(pod, &p.Spec.Containers, change), false)
	d.addItems(spec, "initContainers", "name", p.fitted(pod, &p.Spec.InitContainers, change), true) // before others, which may use it
	d.addItems(spec, "volumes", "name", p.volumesFor(spec, claims), false)
	metadata := d.get(pod, "metadata")
	if metadata == nil {
		all := mapping("labels", &p.Metadata.Labels)
		if p.Metadata.Annotations.Kind != 0 {
			set(all, "annotations", &p.Metadata.Annotations)
		}
		d.addKey(pod, "metadata", all)
		return nil
	}
	d.addKeys(metadata, "labels", &p.Metadata.Labels)
	d.setKeys(metadata, "annotations", &p.Metadata.Annotations, p.staleAnnotations())
	return nil
}

// containersOf returns a new list with all containers of a pod.
func containersOf(spec *yaml.Node) []*yaml.Node {
	return slices.Concat(items(find(spec, "initContainers")), items(find(spec, "containers")))
}

// noteKeptSockets names the containers that are not selected, but have the socket. Their author may have added it.
func (p *Pod) noteKeptSockets(spec *yaml.Node, change *Change) {
	isSocket := func(m *yaml.Node) bool { return itemOf(&p.Application.VolumeMounts, "name", word(m, "name")) != nil }
	for _, c := range slices.DeleteFunc(containersOf(spec), p.isSidecar) {
		name := word(c, "name")
		if slices.ContainsFunc(items(find(c, "volumeMounts")), isSocket) && !slices.Contains(change.Containers, name) {
			change.Containers = append(change.Containers, name)
			change.Notes = append(change.Notes, "container "+name+" keeps the socket: to end its access, remove its mount")
		}
	}
}

// removeOtherKind removes a native sidecar if the new one is an ordinary container, and the reverse.
func (p *Pod) removeOtherKind(d *document, spec *yaml.Node) {
	for key, ours := range map[string]*yaml.Node{
		"initContainers": &p.Spec.InitContainers, "containers": &p.Spec.Containers,
	} {
		if i := slices.IndexFunc(items(find(spec, key)), p.isSidecar); i >= 0 && len(ours.Content) == 0 {
			d.removeItem(spec, key, i)
		}
	}
}

// staleAnnotations returns the annotations that other pod definitions have, and this one does not. They would describe
// a sidecar that is gone.
func (p *Pod) staleAnnotations() (stale []string) {
	for _, name := range []string{"config", "config-yaml", "definition"} {
		if find(&p.Metadata.Annotations, annotationPrefix+name) == nil {
			stale = append(stale, annotationPrefix+name)
		}
	}
	return stale
}

// volumesFor returns the volumes that a pod gets.
func (p *Pod) volumesFor(spec, claims *yaml.Node) *yaml.Node {
	isState := func(v *yaml.Node) bool { return cmp.Or(word(v, "name"), word(v, "metadata", "name")) == stateVolume }
	volumes := slices.Clone(p.Spec.Volumes.Content)
	if slices.ContainsFunc(slices.Concat(items(find(spec, "volumes")), items(claims)), isState) {
		volumes = slices.DeleteFunc(volumes, isState)
	}
	return &yaml.Node{Kind: yaml.SequenceNode, Content: volumes}
}

// sideEffects returns a note for each effect of the sidecar on this pod that cannot be avoided.
func (p *Pod) sideEffects(spec *yaml.Node) (notes []string) {
	if word(spec, "hostNetwork") == "true" {
		notes = append(notes, "with hostNetwork, the sidecar uses ports of the machine, so only one such pod fits on each")
		if policy := word(spec, "dnsPolicy"); policy != "ClusterFirstWithHostNet" && policy != "None" {
			notes = append(notes, "with hostNetwork, the strategies dns and gossip find no pods unless you set "+
				"dnsPolicy: ClusterFirstWithHostNet")
		}
	}
	completes := slices.Contains([]string{"Never", "OnFailure"}, word(spec, "restartPolicy"))
	if completes && len(p.Spec.Containers.Content) > 0 {
		notes = append(notes, "the pod never completes while the sidecar runs: set sidecar.native=true in the chart")
	}
	return notes
}

// isSidecar reports whether a container is a sidecar that was added before, by this or by another version.
func (p *Pod) isSidecar(c *yaml.Node) bool {
	return slices.ContainsFunc(p.sidecars(), func(ours *yaml.Node) bool {
		return word(c, "name") == word(ours, "name") && slices.ContainsFunc(items(find(c, "volumeMounts")), func(m *yaml.Node) bool {
			return indexOf(&p.Spec.Volumes, "name", word(m, "name")) >= 0
		})
	})
}

// clash returns an error if the pod has a container, a volume or a port that the sidecar needs for itself.
func (p *Pod) clash(spec *yaml.Node) error {
	containers := containersOf(spec)
	if slices.ContainsFunc(containers, p.isSidecar) {
		return nil
	}
	for _, v := range items(find(spec, "volumes")) {
		if name := word(v, "name"); name != stateVolume && indexOf(&p.Spec.Volumes, "name", name) >= 0 {
			return fmt.Errorf("the pod has a volume named %s, which is the name of a volume of the sidecar: rename it", name)
		}
	}
	for _, ours := range p.sidecars() {
		for _, c := range containers {
			if name := word(c, "name"); name == word(ours, "name") {
				return fmt.Errorf("the pod has a container named %s, which is the name of the sidecar: rename it", name)
			}
			for _, port := range items(find(c, "ports")) {
				if number := word(port, "containerPort"); indexOf(find(ours, "ports"), "containerPort", number) >= 0 {
					return fmt.Errorf("container %s uses port %s, which the sidecar also uses: set another port in the values of the Helm chart (ports), and use --pod", word(c, "name"), number)
				}
			}
		}
	}
	return nil
}

// application gives a container the socket. Unless it is an init container, it also gets a delay before SIGTERM.
func (p *Pod) application(d *document, c *yaml.Node, grace int, lives bool, change *Change) error {
	name := word(c, "name")
	note := func(format string, args ...any) {
		change.Notes = append(change.Notes, fmt.Sprintf("container "+name+" "+format, args...))
	}
	env := &yaml.Node{Kind: yaml.SequenceNode}
	for _, ours := range p.Application.Env.Content {
		theirs := itemOf(find(c, "env"), "name", word(ours, "name"))
		if theirs == nil {
			env.Content = append(env.Content, ours)
		} else if !same(theirs, ours) {
			note("sets %s itself, which was kept", word(ours, "name"))
		}
	}
	for _, ours := range p.Application.VolumeMounts.Content {
		path := word(ours, "mountPath")
		if theirs := itemOf(find(c, "volumeMounts"), "mountPath", path); theirs != nil && word(theirs, "name") != word(ours, "name") {
			return fmt.Errorf("the volume %s is mounted at %s, where the socket of the sidecar must be: use another path", word(theirs, "name"), path)
		}
	}
	d.addItems(c, "env", "name", env, false)
	d.addItems(c, "volumeMounts", "mountPath", &p.Application.VolumeMounts, false)

	ours, theirs := find(&p.Application.Lifecycle, "preStop"), find(c, "lifecycle", "preStop")
	if ours == nil || !lives || same(theirs, ours) {
		return nil
	}
	if word(c, "image") == "auto" {
		return nil // Istio merges this placeholder into its proxy, and the API server rejects a second hook there
	}
	seconds, _ := strconv.Atoi(word(ours, "sleep", "seconds"))
	switch {
	case theirs != nil:
		note("already has a preStop hook, which was kept: make it wait %d seconds, so that other nodes stop calling this pod before the container ends", seconds)
	case grace < seconds:
		note("has no preStop hook, because terminationGracePeriodSeconds is less than %d: calls that arrive while the pod stops can be lost", seconds)
	default:
		d.addKeys(c, "lifecycle", &p.Application.Lifecycle)
	}
	return nil
}

// graceOf returns the number of seconds in which a pod must stop.
func graceOf(spec *yaml.Node) int {
	if grace, err := strconv.Atoi(word(spec, "terminationGracePeriodSeconds")); err == nil {
		return grace
	}
	return defaultGrace
}

// fitted returns the sidecars as this pod needs them.
func (p *Pod) fitted(pod, sidecars *yaml.Node, change *Change) *yaml.Node {
	all := &yaml.Node{Kind: sidecars.Kind}
	for _, c := range sidecars.Content {
		left := copiesMax
		c = copyOf(c, &left)
		all.Content = append(all.Content, c)
		if word(pod, "spec", "securityContext", "runAsUser") == "0" && find(c, "securityContext", "runAsUser") == nil {
			setIn(c, "securityContext", "runAsUser", scalar("!!int", sidecarUser)) // it must not run as root
		}
		change.Notes = append(change.Notes, p.fitResources(pod, c)...)
	}
	return all
}
