package config

import (
	"fmt"
	"strings"
	"testing"
)

// Each of these values is valid, so without the warning, the sidecar would start and do something else.
func TestAValueThatIsTakenLiterallyGetsAWarning(t *testing.T) {
	for text, want := range map[string]string{
		// A user of Kubernetes writes variables as in the pod next to this file. All pods would get the same name.
		"name: $(POD)":     "${POD}",
		"zone: eu-$(ZONE)": "${ZONE}",
		"tracing: {endpoint: 'http://$(HOST):4318'}": "${HOST}",

		// A user moves a value from a shell script. The sidecar would advertise a name that does not resolve, or
		// look for the file in a directory named ~.
		"advertise: $IP:7001":                                   "${IP}",
		"security: {accept_key: 'file:~/key'}":                  "${HOME}",
		"forward: [{method: a, url: 'http://a/', socket: ~/a}]": "${HOME}",

		// A user copies the socket from a command or the guide to gRPC, which accept this form. The sidecar would
		// create a directory named unix:.
		"api: {socket: 'unix:///run/a'}": "only the path",

		// These values are meant as they are written.
		"tracing: {endpoint: 'http://$USER:1@a/?$(B)'}": "",
		"gateway: {token: '~/$(SECRET)'}":               "",
		"api: {socket: '/run/a:1'}":                     "",
		"advertise: unix:7001":                          "",
		"discovery: {sources: [{kind: exec, command: [sh, -c, '$(a) $B:1'], environment: {A: $(B)}}]}": "",
	} {
		got := Problems(mustParse(t, text).Warnings).Error()
		if !strings.Contains(got, want) || (got == "") != (want == "") {
			t.Errorf("%s: got %q, want %q", text, got, want)
		}
	}
}

func TestEachKeyWithAPathIsKnownAsOne(t *testing.T) {
	for _, k := range Keys() {
		if strings.HasPrefix(k.Default+k.Example(), "/") && !pathKey.MatchString(k.Path) {
			t.Errorf("add %s to pathKey", k.Path)
		}
	}
}

func TestAGuessedKeyLeadsToTheRightOne(t *testing.T) {
	for text, want := range map[string]string{
		"overlay: {active_view: 7}": "tuning", "detection: {x: 1}": "tuning", "log.level: debug": "log: {level: ",
	} {
		if _, err := Parse("f", []byte(text)); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%s: got %v, want %q", text, err, want)
		}
	}
}
