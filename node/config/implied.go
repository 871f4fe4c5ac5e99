package config

import (
	"net/url"
	"os"
	"path/filepath"
)

// This file has the defaults that depend on other keys, or on where the sidecar runs.

// envStateDirectory lists the directories that systemd has created for a unit's StateDirectory, separated by colons.
const envStateDirectory = "STATE_DIRECTORY"

// AdminSocket returns the path of the socket for operators. It is empty if there is none.
func (c *Config) AdminSocket() string {
	if c.Admin.Socket != "" || c.API.Socket == "" {
		return c.Admin.Socket
	}
	return filepath.Join(filepath.Dir(c.API.Socket), "admin.sock")
}

// SocketMode returns api.mode or its default. The default admits all users only where something else keeps them out.
func (a API) SocketMode() string {
	switch {
	case a.Mode != "":
		return a.Mode
	case len(a.AllowedUIDs)+len(a.AllowedGIDs) > 0:
		return "0666" // the sidecar checks the user of each connection
	case isChartPod():
		return "0666" // only containers that mount the socket can reach it, and each can have another user
	default:
		return "0660"
	}
}

// EntriesFolder returns the directory in which a sidecar saves its entries, or an empty string if it saves none.
// isVolatile reports that the directory lies next to the sockets, which a reboot often removes.
func (c *Config) EntriesFolder() (folder string, isVolatile bool) {
	// A pod's own volumes are in memory and only fit the sockets, so its user must provide one.
	if c.State.Folder != "" || isChartPod() {
		return c.State.Folder, false
	}
	if list := filepath.SplitList(os.Getenv(envStateDirectory)); len(list) > 0 && list[0] != "" {
		// The directory can be the application's. The name of a cluster can contain a slash.
		return filepath.Join(list[0], "starling-"+url.PathEscape(c.Cluster)), false
	}
	if c.AdminSocket() == "" { // the working directory is not this node's own
		return "", false
	}
	return c.AdminSocket() + ".state", true
}
