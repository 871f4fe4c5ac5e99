// Package inject adds the sidecar to Kubernetes manifests. It adds what the chart's templates add to a pod, and leaves the rest of
// the text as it is. What it adds is rendered from the chart. It does not connect to a Kubernetes cluster.
//
// This package is not public API, and can change in any release.
package inject

import (
	"bytes"
	"cmp"
	_ "embed"
	"errors"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strconv"
	"strings"

	yaml "gopkg.in/yaml.v3"

	"github.com/starlingmesh/starling/internal/base/userfile"
	"github.com/starlingmesh/starling/internal/base/userfile/yamlfile"
)

// defaultPod is the chart's template starling.pod for a release with default values. charts/test writes it, with nameToken in place of
// the name of the release's resources.
//
//go:embed pod.yaml
var defaultPod string

const nameToken = "__NAME__"

var (
	releaseName = regexp.MustCompile(`^[a-z0-9][-a-z0-9.]*$`)
	kubeVersion = regexp.MustCompile(`^v?1\.(\d+)([.+-].*)?$`)
)

// Pod contains what a pod needs to have a sidecar. It has the structure of the chart's template starling.pod.
type Pod struct {
	Metadata struct {
		Labels      yaml.Node `yaml:"labels"`
		Annotations yaml.Node `yaml:"annotations"`
	} `yaml:"metadata"`
	Spec struct {
		InitContainers yaml.Node `yaml:"initContainers"` // the sidecar, if it is a native one
		Containers     yaml.Node `yaml:"containers"`     // the sidecar, if it is an ordinary container
		Volumes        yaml.Node `yaml:"volumes"`
	} `yaml:"spec"`
	Application struct { // for each container of the application
		Env          yaml.Node `yaml:"env"`
		VolumeMounts yaml.Node `yaml:"volumeMounts"`
		Lifecycle    yaml.Node `yaml:"lifecycle"`
	} `yaml:"application"`
}

// ForRelease returns the Pod of a release with the chart's default values.
func ForRelease(release string) (Pod, error) {
	if !releaseName.MatchString(release) {
		return Pod{}, fmt.Errorf("%q is not the name of a Helm release, which consists of lowercase letters, digits, hyphens and dots", release)
	}
	return Parse([]byte(strings.ReplaceAll(defaultPod, nameToken, Fullname(release))))
}

// Fullname returns what the chart's template starling.fullname returns.
func Fullname(release string) string {
	if !strings.Contains(release, "starling") {
		release += "-starling"
	}
	return strings.TrimRight(strings.ReplaceAll(release[:min(54, len(release))], ".", "-"), "-")
}

// Parse reads a Pod, as the ConfigMap of a release contains it under pod.yaml.
func Parse(text []byte) (Pod, error) {
	var p Pod
	root, err := yamlfile.Load("", text)
	if root != nil {
		err = decodePod(root, &p)
	}
	if err != nil {
		return p, fmt.Errorf("invalid pod definition: %w", withLine(err, 0))
	}
	if len(p.sidecars()) == 0 || p.Application.Env.Kind != yaml.SequenceNode {
		return p, errors.New("invalid pod definition: the sidecar or the application section is missing; use the value of pod.yaml from the ConfigMap of a Helm release")
	}
	return p, nil
}

// podKeysMax limits the maps of a pod definition, because the decoder compares each key with all others.
const podKeysMax = 1024

func decodePod(root *yaml.Node, p *Pod) error {
	for _, n := range append([]*yaml.Node{root}, root.Content...) {
		if len(n.Content) > 2*podKeysMax {
			return fmt.Errorf("line %d: more than %d keys; use the value of pod.yaml from the ConfigMap of a Helm release", n.Line, podKeysMax)
		}
	}
	return root.Decode(p)
}

// sidecars returns the containers to add, of either kind.
func (p *Pod) sidecars() []*yaml.Node {
	return slices.Concat(p.Spec.InitContainers.Content, p.Spec.Containers.Content)
}

// SetImage changes the image of the sidecar and its pull policy. Empty values change nothing.
func (p *Pod) SetImage(image, pullPolicy string) {
	for _, c := range p.sidecars() {
		for key, v := range map[string]string{"image": image, "imagePullPolicy": pullPolicy} {
			if v != "" {
				set(c, key, scalar("!!str", v))
			}
		}
	}
}

// SetKubeVersion leaves out what a version of Kubernetes, such as 1.29, rejects.
func (p *Pod) SetKubeVersion(version string) error {
	m := kubeVersion.FindStringSubmatch(version)
	if m == nil {
		return fmt.Errorf("%q is not a version of Kubernetes, such as 1.29", version)
	}
	minor, _ := strconv.Atoi(m[1]) // too many digits give the largest int
	if minor < 29 && len(p.Spec.InitContainers.Content) > 0 {
		return errors.New("native sidecars require Kubernetes 1.29; install the Helm chart with sidecar.native=false, and use --pod")
	}
	if minor < 30 { // the sleep action
		p.Application.Lifecycle = yaml.Node{}
	}
	return nil
}

// Needs returns the name of the ConfigMap that the pods need, which the Helm release creates.
func (p *Pod) Needs() string {
	for _, v := range p.Spec.Volumes.Content {
		for _, source := range items(find(v, "projected", "sources")) {
			if name := word(source, "configMap", "name"); name != "" {
				return name
			}
		}
	}
	return ""
}

// Change is the result for one object.
type Change struct {
	Object     string   // kind and name
	Containers []string // that can use the sidecar; none: the object was copied unchanged
	Notes      []string // what its author should know
	IsFirst    bool     // the object has received a sidecar, and had none before
}

// withoutBareCR replaces the line end CR, at which kubectl does not split documents.
var withoutBareCR = strings.NewReplacer("\r\n", "\r\n", "\r", "\n")

// Inject copies manifests from in to out, and adds the sidecar to every pod and pod template. Only the containers in only get the
// socket, or all if it is empty. A sidecar that is already there is replaced. Everything else is copied unchanged. If Inject returns
// an error, nothing was written. The output is UTF-8.
func (p *Pod) Inject(in io.Reader, out io.Writer, only []string) ([]Change, error) {
	stream, err := userfile.ReadFrom("read the manifests", in, userfile.ManifestsMax)
	if err != nil {
		return nil, err
	}
	text, err := userfile.Decode("manifests", stream)
	if err != nil {
		return nil, err
	}
	var result strings.Builder
	if bytes.HasPrefix(stream, []byte(userfile.BOM)) {
		result.WriteString(userfile.BOM)
	}
	var changes []Change
	before := 0 // lines in earlier documents
	for i, doc := range split(withoutBareCR.Replace(string(text))) {
		injected, more, err := p.document(doc, only)
		if err != nil {
			return nil, fmt.Errorf("document %d: %w", i+1, withLine(err, before))
		}
		before += strings.Count(doc, "\n")
		result.WriteString(injected)
		changes = append(changes, more...)
	}
	if _, err := io.WriteString(out, result.String()); err != nil {
		return nil, fmt.Errorf("write the manifests: %w", err)
	}
	return changes, nil
}

// withLine describes a mistake in a text that begins after some lines of its file, whose name is not known here.
func withLine(err error, before int) error {
	if mistake, ok := errors.AsType[*userfile.Error](err); ok {
		return fmt.Errorf("line %d: %s", before+max(mistake.Line, 1), mistake.What)
	}
	return err
}

// document changes the text of one document.
func (p *Pod) document(text string, only []string) (string, []Change, error) {
	d, err := parse(text)
	if err != nil || d.root == nil {
		return text, nil, err
	}
	changes, err := p.object(d, d.root, only)
	if err = cmp.Or(d.mistake, err); d.shared && err == nil {
		if text, err = d.expand(); err != nil {
			return "", nil, err
		}
		if d, err = parse(text); err != nil {
			return "", nil, fmt.Errorf("replace the YAML aliases with their values: %s", err.Error()) // its line is not in the file
		}
		d.expanded = true
		changes, err = p.object(d, d.root, only)
		err = cmp.Or(d.mistake, err)
	}
	if err != nil || len(d.edits) == 0 {
		return text, changes, err
	}
	text = d.String()
	if _, err := parse(text); err != nil {
		return "", nil, fmt.Errorf("the result is not valid YAML, which is a bug of starling inject: %s", err.Error())
	}
	return text, changes, nil
}

// templates contains the path from an object to its pod, for each kind.
var templates = map[string][]string{
	"Pod": {}, "PodTemplate": {"template"},
	"Deployment": {"spec", "template"}, "StatefulSet": {"spec", "template"}, "DaemonSet": {"spec", "template"},
	"ReplicaSet": {"spec", "template"}, "ReplicationController": {"spec", "template"}, "Job": {"spec", "template"},
	"CronJob": {"spec", "jobTemplate", "spec", "template"},
}

// groups are the API groups of these kinds.
var groups = []string{"", "apps", "batch", "extensions"}

// object changes one object, or those of a List.
func (p *Pod) object(d *document, o *yaml.Node, only []string) ([]Change, error) {
	kind := word(o, "kind")
	if list := find(o, "items"); strings.HasSuffix(kind, "List") && len(items(list)) > 0 {
		var all []Change
		for _, item := range items(d.get(o, "items")) {
			changes, err := p.object(d, d.own(item), only)
			if err != nil {
				return nil, err
			}
			all = append(all, changes...)
		}
		return all, nil
	}
	change := Change{Object: kind + " " + word(o, "metadata", "name")}
	path, known := templates[kind]
	group, _, hasGroup := strings.Cut(word(o, "apiVersion"), "/")
	if !hasGroup {
		group = ""
	}
	if !known || !slices.Contains(groups, group) {
		if known || find(o, "spec", "template", "spec", "containers") != nil {
			change.Notes = []string{fmt.Sprintf("starling inject does not know this kind (%s), so it was copied unchanged; "+
				"autoInject in the Helm chart adds the sidecar to all kinds of pods", word(o, "apiVersion"))}
			return []Change{change}, nil
		}
		return nil, nil
	}
	pod := o
	for _, key := range path {
		if pod = d.get(pod, key); pod == nil {
			return nil, fmt.Errorf("%s: %s is missing", change.Object, strings.Join(path, "."))
		}
	}
	if err := p.pod(d, pod, find(o, "spec", "volumeClaimTemplates"), only, &change); err != nil {
		return nil, fmt.Errorf("%s: %w", change.Object, err)
	}
	return []Change{change}, nil
}
