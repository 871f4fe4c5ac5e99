package charttest

import (
	"strings"
	"testing"

	certmanager "github.com/cert-manager/cert-manager/pkg/apis/certmanager/v1"
)

// requested returns the certificates that the chart requests in a namespace, with more values and more for certManager.
func requested(t *testing.T, in, values, more string) []*certmanager.Certificate {
	t.Helper()
	w := newWorld(t, "security: {certificates: {certManager: {enabled: true, issuer: {name: x}, "+more+"}}}\n"+values)
	w.namespace = in
	files, _ := w.mustRender(t)
	list := all[*certmanager.Certificate](objects(t, files))
	if len(list) == 0 {
		t.Fatal("no certificate is requested")
	}
	return list
}

func TestAllNamespacesOfAClusterHaveOneNameInTheirCertificates(t *testing.T) {
	for _, c := range []struct{ in, values, more, want string }{
		{in: "shop", want: "cart-starling.shop.svc"},
		{in: "staging", want: "cart-starling.staging.svc"},
		{in: "shop", values: "namespaces: [checkout]", want: "cart-starling.shop.svc"},
		{in: "shop", values: "discovery: {namespaces: [shop, checkout]}", want: "cart-starling.shop.svc"},
		{in: "checkout", values: "discovery: {namespaces: [shop, checkout]}", want: "cart-starling.shop.svc"},
		{in: "checkout", values: "discovery: {namespaces: [12345678]}", want: "cart-starling.12345678.svc"},
		{in: "checkout", values: "discovery: {namespaces: [shop, '*']}", want: "cart-starling.checkout.svc"},
		{in: "shop", values: "namespaces: [checkout]", more: "dnsName: cart.example", want: "cart.example"},
	} {
		for _, certificate := range requested(t, c.in, c.values, c.more) {
			wantEqual(t, c.in+" with "+c.values, certificate.Spec.DNSNames, []string{c.want})
		}
	}
}

func TestTheRequestCanFitTheDefaultRoleOfVault(t *testing.T) {
	for more, want := range map[string]string{
		"":                                     "Ed25519 Always ",
		"keyAlgorithm: null, commonName: null": "Ed25519 Always ",
		"keyAlgorithm: RSA, commonName: cart":  "RSA Always cart",
	} {
		spec := requested(t, namespace, "", more)[0].Spec
		got := []string{string(spec.PrivateKey.Algorithm), string(spec.PrivateKey.RotationPolicy), spec.CommonName}
		wantEqual(t, more, strings.Join(got, " "), want)
	}
}

func TestGossipWithCertificatesNeedsASourceOfItsOwn(t *testing.T) {
	for _, certificates := range []string{
		"existingSecret: tls", "volume: {emptyDir: {}}", "certManager: {enabled: true, issuer: {name: x}}",
	} {
		security := "security: {certificates: {" + certificates + "}}\n"
		newWorld(t, security+"discovery: {strategy: gossip}").refused(t, "gossip", "keyring_file")
		newWorld(t, security+"discovery: {strategy: none}\n"+
			"config: {discovery: {sources: [{kind: gossip, keyring_file: /ring}]}}").mustRender(t)
	}
}
