// Package plane runs a real Kubernetes control plane: etcd, kube-apiserver with RBAC, service account tokens and TLS, and the
// controllers. On loopback, it does not need root and runs no pods; the tests set the status of the pods. With an address that
// nodes can reach, it also runs a scheduler and all controllers. The nodes themselves are in package nodes. The control plane
// removes its processes and files when it ends.
package plane

import (
	"context"
	"crypto/rsa"
	"crypto/x509/pkix"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/clientcmd"
	"k8s.io/client-go/tools/clientcmd/api"

	"github.com/starlingmesh/starling/tests/e2e/kube/build"
)

// Issuer is the issuer of the service account tokens.
const Issuer = "https://kubernetes.default.svc.cluster.local"

const loopback = "127.0.0.1"

// startMost is the maximum time for the start of one server. It takes 3 to 8 s on an idle machine with two cores.
const startMost = 2 * time.Minute

// controllers are the controllers for the tests of discovery. Node lifecycle and pod garbage collection are not included, because
// they delete pods on nodes without a kubelet.
var controllers = []string{
	"endpointslice-controller", "namespace-controller", "serviceaccount-controller", "root-ca-certificate-publisher-controller",
	"statefulset-controller", "deployment-controller", "replicaset-controller", "garbage-collector-controller",
}

// Options configure a control plane.
type Options struct {
	// Address is the IP address of this machine at which the API server listens. Nodes must be able to reach it. If it is empty,
	// the API server listens on loopback, and there are no nodes.
	Address string
	// APIServerFlags are added to the flags of the API server.
	APIServerFlags []string
}

// A Plane is a running control plane.
type Plane struct {
	Etcd, APIServer, Controllers *Process
	Scheduler                    *Process // nil without nodes

	// TokenKey signs the tokens of service accounts.
	TokenKey *rsa.PrivateKey

	dir      string
	program  string
	address  string // address of the API server
	nodes    bool
	ca       *authority
	jobs     chan<- func()
	etcdURL  string
	apiPort  int
	admin    *rest.Config
	adminAPI kubernetes.Interface
}

// Start builds the missing programs, starts the control plane and returns when it is ready. It writes its progress to log.
func Start(ctx context.Context, opts Options, log io.Writer) (_ *Plane, err error) {
	program, err := build.Program(ctx, "kubernetes", log)
	if err != nil {
		return nil, err
	}
	dir, err := os.MkdirTemp("", "starling-kube-")
	if err != nil {
		return nil, err
	}
	p := &Plane{dir: dir, program: program, address: opts.Address, nodes: opts.Address != "", jobs: spawner()}
	if !p.nodes {
		p.address = loopback
	}
	defer func() {
		if err != nil {
			err = errors.Join(err, p.Close())
		}
	}()
	ports, err := freePorts(5)
	if err != nil {
		return nil, err
	}
	p.etcdURL, p.apiPort = fmt.Sprintf("http://127.0.0.1:%d", ports[0]), ports[2]
	if err := p.certificates(); err != nil {
		return nil, fmt.Errorf("create certificates: %w", err)
	}
	began := time.Now()
	p.Etcd = p.Server("etcd", p.etcdFlags(fmt.Sprintf("http://127.0.0.1:%d", ports[1]))...)
	p.APIServer = p.Server("kube-apiserver", append(p.apiServerFlags(), opts.APIServerFlags...)...)
	p.Controllers = p.Server("kube-controller-manager", p.controllersFlags(ports[3])...)
	servers := []*Process{p.Etcd, p.APIServer, p.Controllers}
	if p.nodes {
		p.Scheduler = p.Server("kube-scheduler", p.schedulerFlags(ports[4])...)
		servers = append(servers, p.Scheduler)
	}
	for _, server := range servers {
		if err := p.StartAgain(ctx, server); err != nil {
			return nil, err
		}
		fmt.Fprintf(log, "%s serves after %v\n", server.name, time.Since(began).Round(100*time.Millisecond))
	}
	return p, nil
}

// StartAgain starts one of the servers again and returns when it is ready.
func (p *Plane) StartAgain(ctx context.Context, server *Process) error {
	if err := server.Start(); err != nil {
		return err
	}
	ready := map[*Process]func(context.Context) error{
		p.Etcd: p.etcdServes, p.APIServer: p.APIServes, p.Controllers: p.controllersServe,
		p.Scheduler: func(context.Context) error { return nil }, // there is no check; pods stay pending until the scheduler is ready
	}[server]
	return server.await(ctx, startMost, ready)
}

// Close ends all servers and removes their files. It also works if the control plane has not started completely.
func (p *Plane) Close() error {
	for _, server := range []*Process{p.Scheduler, p.Controllers, p.APIServer, p.Etcd} {
		if server != nil {
			server.Resume()
			server.Kill() // no data must be kept
		}
	}
	close(p.jobs)
	return os.RemoveAll(p.dir)
}

// Server returns a server of Kubernetes that has not been started. Its log file is in the directory of the control plane.
func (p *Plane) Server(name string, flags ...string) *Process {
	return p.Process(name, append([]string{p.program, name}, flags...)...)
}

// Process returns a process of any program that has not been started. It ends with this process at the latest.
func (p *Plane) Process(name string, argv ...string) *Process {
	return &Process{name: name, argv: argv, log: filepath.Join(p.dir, name+".log"), jobs: p.jobs}
}

func (p *Plane) certificates() (err error) {
	if p.ca, err = newAuthority(p.dir); err != nil {
		return err
	}
	if p.TokenKey, err = p.ca.accountKey(); err != nil {
		return err
	}
	if err := p.ca.issue("apiserver", pkix.Name{CommonName: "kube-apiserver"}, p.address); err != nil {
		return err
	}
	for name, subject := range map[string]pkix.Name{
		"admin":       {CommonName: "admin", Organization: []string{"system:masters"}},
		"controllers": {CommonName: "system:kube-controller-manager"},
		"scheduler":   {CommonName: "system:kube-scheduler"},
	} {
		if _, err := p.Client(name, subject); err != nil {
			return err
		}
	}
	p.admin = &rest.Config{
		Host: p.URL(), QPS: -1, Timeout: time.Minute, // without a client-side rate limit, so that the tests wait only for the server
		CAFile: p.ca.file("ca.crt"), CertFile: p.ca.file("admin.crt"), KeyFile: p.ca.file("admin.key"),
	}
	p.adminAPI, err = kubernetes.NewForConfig(p.admin)
	return err
}

// Client creates a certificate for a client, or for a server at the given addresses. It returns the path of a kubeconfig that
// uses the certificate.
func (p *Plane) Client(name string, subject pkix.Name, addresses ...string) (kubeconfig string, err error) {
	if err := p.ca.issue(name, subject, addresses...); err != nil {
		return "", err
	}
	kubeconfig = p.ca.file(name + ".kubeconfig")
	user := api.AuthInfo{ClientCertificate: p.ca.file(name + ".crt"), ClientKey: p.ca.file(name + ".key")}
	return kubeconfig, p.WriteKubeconfig(kubeconfig, p.URL(), user, "")
}

// File returns the path of a file of the control plane, such as ca.crt or admin.kubeconfig.
func (p *Plane) File(name string) string { return p.ca.file(name) }

// URL returns the URL of the API server.
func (p *Plane) URL() string {
	return "https://" + net.JoinHostPort(p.address, strconv.Itoa(p.apiPort))
}

// Address returns the host and port of the API server.
func (p *Plane) Address() string { return strings.TrimPrefix(p.URL(), "https://") }

// Admin returns a client with all permissions.
func (p *Plane) Admin() kubernetes.Interface { return p.adminAPI }

// WriteKubeconfig writes a kubeconfig for a client that connects to the API server at url. If url is not the URL of the API
// server, it must be a proxy on loopback.
func (p *Plane) WriteKubeconfig(path, url string, user api.AuthInfo, namespace string) error {
	c := api.NewConfig()
	c.Clusters["test"] = &api.Cluster{Server: url, CertificateAuthority: p.ca.file("ca.crt")}
	c.AuthInfos["user"] = &user
	c.Contexts["test"] = &api.Context{Cluster: "test", AuthInfo: "user", Namespace: namespace}
	c.CurrentContext = "test"
	return clientcmd.WriteToFile(*c, path)
}

// freePorts returns ports that are currently free on loopback.
func freePorts(n int) (ports []int, err error) {
	for range n {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			return nil, err
		}
		defer func() { _ = l.Close() }() // the listeners are closed at the end, so that the kernel selects each port only once
		addr, ok := l.Addr().(*net.TCPAddr)
		if !ok {
			panic("a TCP listener has a TCP address")
		}
		ports = append(ports, addr.Port)
	}
	return ports, nil
}
