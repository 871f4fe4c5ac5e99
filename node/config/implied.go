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

// EntriesFolder returns the directory in which a node saves its entries, or an empty string if it saves none.
// isVolatile reports that the directory lies next to the sockets, which a reboot often removes. It creates a directory
// in the user's home, because only that shows whether the user can write there.
func (c *Config) EntriesFolder() (folder string, isVolatile bool) {
	switch {
	case c.State.Folder != "" || isChartPod(): // a pod's own volumes are in memory and only fit the sockets
		return c.State.Folder, false
	case unitStateDirectory() != "":
		return c.folderIn(unitStateDirectory()), false
	case c.SavesInHome():
		folder = c.folderIn(userStateDirectory())
		if !filepath.IsAbs(folder) || os.MkdirAll(folder, 0o700) != nil {
			return "", false
		}
		return folder, false
	case c.AdminSocket() == "": // the working directory is not this node's own
		return "", false
	default:
		return c.AdminSocket() + ".state", true
	}
}

// SavesInHome reports whether the entries belong into the user's state directory, because they would be removed
// together with the sockets. No other node uses it, because it would join the entries of unrelated tests.
func (c *Config) SavesInHome() bool {
	hasOtherPlace := c.State.Folder != "" || isChartPod() || unitStateDirectory() != "" || c.Admin.Socket != ""
	return c.HasTemporarySocket && !hasOtherPlace
}

// folderIn returns the cluster's folder in a directory that can be the application's too.
func (c *Config) folderIn(directory string) string {
	return filepath.Join(directory, "starling-"+url.PathEscape(c.Cluster)) // the name can contain a slash
}

func unitStateDirectory() string {
	if list := filepath.SplitList(os.Getenv(envStateDirectory)); len(list) > 0 {
		return list[0]
	}
	return ""
}

// userStateDirectory follows the XDG Base Directory Specification. The result is relative if the user has no home.
func userStateDirectory() string {
	if directory := os.Getenv("XDG_STATE_HOME"); filepath.IsAbs(directory) {
		return directory
	}
	return filepath.Join(os.Getenv("HOME"), ".local", "state")
}
