package config

import (
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"

	"github.com/starlingmesh/starling/discovery/keyring"
	"github.com/starlingmesh/starling/internal/base/userfile"
	"github.com/starlingmesh/starling/overlay/keys"
)

// fileChecker is implemented by the options of each source that reads files.
type fileChecker interface{ CheckFiles() error }

// CheckFiles reads the certificates, key rings, lists and credentials that the configuration names, as a sidecar would. It adds their
// errors to known, the errors of [Load]. Validate does not read them, because a sidecar can start before some of them exist.
func (c *Config) CheckFiles(file string, known Problems) Problems {
	v, s, g := validation{file: file, problems: known}, c.Security, c.Gateway
	if v.pemFiles("security.", "certificate_file", s.CertificateFile, "key_file", s.KeyFile, "authority_file", s.AuthorityFile) {
		source, err := s.certificates()
		if err == nil {
			err = keys.CheckOwn(source, c.Name) // the host name can be that of another machine, such as a CI runner
		}
		if err != nil {
			v.add("security", "%v", err)
		}
	}
	if g.Listen != "" && v.pemFiles("gateway.", "certificate_file", g.CertificateFile, "key_file", g.KeyFile) {
		if _, err := userfile.ReadKeyPair(g.CertificateFile, g.KeyFile); err != nil {
			v.add("gateway", "%v", err)
		}
	}
	for _, r := range c.Forward {
		v.pemFiles(routeKey(r), "ca_file", r.CAFile, "pinned_certificate_file", r.PinnedCertificateFile)
	}
	for i, source := range c.Discovery.Sources {
		key := fmt.Sprintf("discovery.sources[%d]", i)
		checker, ok := source.Options.(fileChecker)
		if !ok || v.problems.full() || slices.ContainsFunc(known, func(p Problem) bool { return related(p.Key, key) }) {
			continue
		}
		if err := checker.CheckFiles(); err != nil {
			for line := range strings.Lines(err.Error()) {
				v.add(key, "%s", strings.TrimSpace(line))
			}
		} else if s.CertificateFile != "" && errors.Is(c.createWithoutKey(source), keyring.ErrNoKey) {
			v.add(key, "%v", keyring.ErrNoKey)
		}
	}
	return v.problems
}

func (s *Security) certificates() (keys.Source, error) {
	files := keys.Files{Cert: s.CertificateFile, Key: s.KeyFile, CA: s.AuthorityFile, Identity: keys.Identity(s.Identity)}
	return keys.FromFiles(files, slog.New(slog.DiscardHandler))
}

// CertificateWarnings returns the flaws of the node's certificate with which a sidecar still starts.
func (c *Config) CertificateWarnings(file string) Problems {
	v := validation{file: file}
	source, _ := c.Security.certificates() // CheckFiles reports the error, and nil lacks no usage
	if err := keys.CheckUsages(source); err != nil {
		v.add("security.certificate_file", "%v; %s", err, keys.UsageFix)
	}
	return v.problems
}

// routeKey begins the key of a problem with the files of a route. It has no index, because the route can come from
// forward_file.
func routeKey(r Route) string { return "forward[" + r.Method + "]." }

// CheckCertificates returns an error if the certificates that the configuration names would keep a sidecar from
// starting. It adds them to c.Files, so that their next change is noticed.
func (c *Config) CheckCertificates() error {
	s, g := c.Security, c.Gateway
	for _, file := range []string{s.CertificateFile, s.KeyFile, s.AuthorityFile, g.CertificateFile, g.KeyFile} {
		if file != "" {
			_, _ = c.Files.read(file, userfile.PEMMax) // CheckFiles reports the error
		}
	}
	withoutSources := Config{Name: c.Name, Security: s, Gateway: g}
	if problems := withoutSources.CheckFiles("configuration", nil); len(problems) > 0 {
		return problems
	}
	return nil
}

// pemFiles checks pairs of a key and a path. It reports whether all of them name valid PEM files.
func (v *validation) pemFiles(section string, pairs ...string) bool {
	valid := true
	for pair := range slices.Chunk(pairs, 2) {
		if pair[1] == "" {
			valid = false
		} else if _, err := userfile.ReadPEM(pair[1]); err != nil {
			v.add(section+pair[0], "%v", err)
			valid = false
		}
	}
	return valid
}
