package config

import (
	"fmt"
	"strings"
	"testing"
)

func TestTheSyntaxOfOtherToolsGetsAWarning(t *testing.T) {
	for text, want := range map[string]string{
		"name: $(POD)":        "${POD}",
		"zone: eu-$(ZONE)":    "${ZONE}",
		"advertise: $IP:7001": "${IP}",
		"tracing: {endpoint: 'http://$(HOST):4318'}":            "${HOST}",
		"api: {socket: 'unix:///run/a'}":                        "only the path",
		"api: {socket: '127.0.0.1:7830'}":                       "no TCP port",
		"admin: {socket: 'tcp://[::1]:7830'}":                   "no TCP port",
		"security: {accept_key: 'file:~/key'}":                  "${HOME}",
		"forward: [{method: a, url: 'http://a/', socket: ~/a}]": "${HOME}",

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
