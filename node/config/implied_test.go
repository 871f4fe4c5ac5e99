package config

import (
	"path/filepath"
	"testing"
)

func TestTheSocketIsOpenToAllOnlyWhereSomethingElseDecides(t *testing.T) {
	for _, c := range []struct{ api, pod, want string }{
		{"{}", "", "0660"},
		{"{group: apps}", "", "0660"},
		{"{rules: [{name: a, call_uids: [1000]}]}", "", "0660"}, // a rule leaves other names open
		{"{allowed_uids: [1000]}", "", "0666"},
		{"{allowed_gids: [1000]}", "", "0666"},
		{"{allowed_uids: [1000], mode: '0660'}", "", "0660"},
		{"{}", "latest.yaml", "0666"},
		{"{mode: '0600'}", "latest.yaml", "0600"},
	} {
		t.Setenv(envLatestConfig, c.pod)
		if got := mustParse(t, minimal+"api: "+c.api).API.SocketMode(); got != c.want {
			t.Errorf("%+v: got the mode %s", c, got)
		}
	}
}

func TestOnlyAPodWithoutAFolderSavesNothing(t *testing.T) {
	for _, c := range []struct {
		folder, systemd, pod, want string
		isVolatile                 bool
	}{
		{want: "/run/starling/admin.sock.state", isVolatile: true},
		{systemd: "/var/lib/cart:/var/lib/other", want: "/var/lib/cart/starling-..%2Fshop"},
		{folder: "/data", systemd: "/var/lib/cart", want: "/data"},
		{pod: "latest.yaml", systemd: "/var/lib/cart"},
		{pod: "latest.yaml", folder: "/data", want: "/data"},
	} {
		t.Setenv(envLatestConfig, c.pod)
		t.Setenv(envStateDirectory, c.systemd)
		cfg := Default()
		cfg.Cluster, cfg.State.Folder = "../shop", c.folder
		if got, isVolatile := cfg.EntriesFolder(); got != c.want || isVolatile != c.isVolatile {
			t.Errorf("%+v: got %q and %t", c, got, isVolatile)
		}
	}
}

func TestANodeWithoutSocketsSavesNothingInTheWorkingDirectory(t *testing.T) {
	t.Setenv(envStateDirectory, "")
	cfg := Default()
	cfg.API.Socket = ""
	if got, _ := cfg.EntriesFolder(); got != "" {
		t.Errorf("got the folder %q", got)
	}
}

func TestOnlyATemporarySocketMovesTheEntriesToTheUsersStateDirectory(t *testing.T) {
	home := t.TempDir()
	inHome := filepath.Join(home, ".local/state/starling-shop")
	for _, c := range []struct {
		home, xdg, systemd, admin, want string
		isLasting, savesInHome          bool
	}{
		{home: home, want: inHome, savesInHome: true},
		{home: home, xdg: "relative", want: inHome, savesInHome: true},
		{home: home, xdg: home, want: filepath.Join(home, "starling-shop"), savesInHome: true},
		{home: "", savesInHome: true},
		{home: "/dev/null", savesInHome: true},
		{home: home, systemd: "/var/lib/cart", want: "/var/lib/cart/starling-shop"},
		{home: home, admin: "/srv/admin.sock", want: "/srv/admin.sock.state"},
		{home: home, isLasting: true, want: "/run/starling/admin.sock.state"},
	} {
		t.Setenv("HOME", c.home)
		t.Setenv("XDG_STATE_HOME", c.xdg)
		t.Setenv(envStateDirectory, c.systemd)
		cfg := Default()
		cfg.Cluster = "shop"
		cfg.Admin.Socket = c.admin
		cfg.HasTemporarySocket = !c.isLasting
		if got, _ := cfg.EntriesFolder(); got != c.want || cfg.SavesInHome() != c.savesInHome {
			t.Errorf("%+v: got %q and %t", c, got, cfg.SavesInHome())
		}
	}
}
