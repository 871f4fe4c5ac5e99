package config

import (
	"fmt"
	"testing"
)

func TestOnlyTheKeysThatReloadFollowTheLatestConfiguration(t *testing.T) {
	t.Setenv(envLatestConfig, "first:second")
	const own = `{cluster: c, listen: "127.0.0.1:1", security: {insecure: true, deny: [old]},
		forward: [{method: old, url: "http://localhost/"}], gateway: {listen: ":2", token: 0123456789abcdef}}`
	const later = `{cluster: d, future: 1, security: {key: "file:missing", deny: [new]},
		forward: [{method: new, url: "http://localhost/"}], gateway: {key_file: missing, methods: [new]}}`
	for _, c := range []struct{ first, second, want string }{
		{"", "", "c [old] [old] :2 []"},
		{later, "{}", "c [new] [new] :2 [new]"},
		{"", later, "c [new] [new] :2 [new]"},
		{"{}", later, "c [] []  []"},
	} {
		cfg, err := loadAmong(t, map[string]string{"f": own, "first": c.first, "second": c.second})
		methods := []string{}
		for _, r := range cfg.Forward {
			methods = append(methods, r.Method)
		}
		got := fmt.Sprintf("%s %v %v %s %v", cfg.Cluster, cfg.Security.Deny, methods, cfg.Gateway.Listen, cfg.Gateway.Methods)
		if err != nil || got != c.want {
			t.Errorf("got %q and %v, want %q", got, err, c.want)
		}
	}
}

func TestAPodWithoutAConfigurationUsesTheLatestOne(t *testing.T) {
	t.Setenv(envLatestConfig, "missing:latest")
	files := map[string]string{"f": "", "latest": `{cluster: c, listen: "127.0.0.1:1", security: {insecure: true}}`}
	if cfg, err := loadAmong(t, files); err != nil || cfg.Cluster != "c" {
		t.Errorf("cluster %q, error %v", cfg.Cluster, err)
	}
}

func TestAWrongLogLevelOfAPodIsSkipped(t *testing.T) {
	files := map[string]string{"f": minimal + "log: {level: '${STARLING_LOG_LEVEL:-loud}'}"}
	if _, err := Tolerate(loadAmong(t, files)); err == nil {
		t.Error("a wrong level in the file is accepted")
	}
	t.Setenv(envLogLevel, "verbose")
	if c, err := Tolerate(loadAmong(t, files)); err != nil || c.Log.Level != "info" || len(c.Skipped) != 1 {
		t.Errorf("level %q, skipped %v, error %v", c.Log.Level, c.Skipped, err)
	}
}
