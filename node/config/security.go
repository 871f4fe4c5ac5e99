package config

import (
	"fmt"
	"net/netip"
	"strings"

	"github.com/starlingmesh/starling/overlay/keys"
)

// PreSharedKeys returns the pre-shared keys of the cluster. With security.insecure, it returns a key of zeros.
func (s *Security) PreSharedKeys() ([]keys.Key, error) {
	if s.Insecure {
		return []keys.Key{{}}, nil
	}
	var list []keys.Key
	for _, secret := range []Secret{s.Key, s.AcceptKey} {
		if secret == "" {
			continue
		}
		k, err := keys.Parse(secret.Reveal())
		if err != nil {
			return nil, err
		}
		list = append(list, k)
	}
	return list, nil
}

// Networks returns AllowedNetworks, which have been validated.
func (s *Security) Networks() []netip.Prefix {
	networks := make([]netip.Prefix, 0, len(s.AllowedNetworks))
	for _, text := range s.AllowedNetworks {
		networks = append(networks, unmapped(netip.MustParsePrefix(text)))
	}
	return networks
}

func (s *Security) validate(v *validation, listen string) {
	files := 0
	for _, f := range []string{s.CertificateFile, s.KeyFile, s.AuthorityFile} {
		if f != "" {
			files++
		}
	}
	ways := 0
	for _, given := range []bool{s.Key != "", files > 0, s.Insecure} {
		if given {
			ways++
		}
	}
	switch {
	case ways == 0:
		v.add("security", "set key (create one with `starling keygen`), or certificate_file, key_file and authority_file")
	case ways > 1:
		v.add("security", "key, certificate_file and insecure exclude each other; set only one of them")
	case files > 0 && files < 3:
		v.add("security", "certificate_file, key_file and authority_file must be set together")
	}
	v.key("security.key", s.Key)
	v.key("security.accept_key", s.AcceptKey)
	for i, item := range s.AllowedNetworks {
		if !isPrefix(item) {
			v.add(fmt.Sprintf("security.allowed_networks[%d]", i), "%q is not a valid network; write for example 10.0.0.0/8", item)
		}
	}
	for i, item := range s.Deny {
		if len(strings.Fields(item)) > 1 {
			v.add(fmt.Sprintf("security.deny[%d]", i), "%q contains spaces; write each name or address as an item of its own", item)
		}
		if host, _, isNetwork := strings.Cut(item, "/"); isNetwork && isAddress(host) && !isPrefix(item) {
			v.add(fmt.Sprintf("security.deny[%d]", i), "%q is not a valid network; write for example 10.1.2.0/24", item)
		}
	}
	if s.Insecure && !loopback(listen) {
		v.add("security.insecure", "allowed only if listen is a loopback address, not %q", listen)
	}
	if s.Identity == "per_node" && files == 0 {
		v.add("security.identity", "per_node requires certificates; a pre-shared key does not prove the name of a node")
	}
}

func (v *validation) key(key string, s Secret) {
	if s == "" {
		return
	}
	if _, err := keys.Parse(s.Reveal()); err != nil {
		v.add(key, "%v", err)
	}
}

func isAddress(text string) bool { _, err := netip.ParseAddr(text); return err == nil }

func isPrefix(text string) bool { _, err := netip.ParsePrefix(text); return err == nil }
