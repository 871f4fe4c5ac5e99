package health

import (
	"encoding/json"
	"maps"
	"path/filepath"
	"slices"
	"strings"

	starlingv1 "github.com/starlingmesh/starling/rpc/starling/v1"
)

// WhatSavesNothing is Finding.What on a node without a folder for its entries. It is no note, because most such
// clusters have no entries, or other nodes that save them.
const WhatSavesNothing = "settings and counters are only in memory"

// Saved is the file with the settings and counters of the replicated state.
type Saved struct {
	Folder string // empty: nothing is saved
	Error  string // why the file cannot be written

	IsVolatile bool // the folder lies next to the sockets
}

// written reports whether the entries are saved. troubled are the paths of files with a problem. The entries are
// written only after a change, so their last success proves nothing if another file in the folder has one.
func (s Saved) written(troubled []string) []Finding {
	if s.Folder == "" {
		return []Finding{{Name: CheckSaved, OK: true, What: WhatSavesNothing, Saw: "this node saves nothing"}}
	}
	isInFolder := func(path string) bool { return strings.HasPrefix(path, filepath.Clean(s.Folder)+"/") }
	if s.Error == "" && slices.ContainsFunc(troubled, isInFolder) {
		return nil
	}
	c := Finding{
		Name: CheckSaved, OK: s.Error == "", What: "settings and counters can be saved", Saw: "in " + s.Folder,
		Fix: "free space on this disk, or give the sidecar's user access to the folder, or set state.folder; " +
			"until then, the latest changes are lost if all nodes stop",
	}
	if !c.OK {
		c.Saw = s.Error
	}
	return []Finding{c}
}

// troubledFiles returns the paths of the files that other findings report.
func (f Facts) troubledFiles() []string {
	paths := slices.Clone(f.SlowFiles)
	if f.CacheError != "" {
		paths = append(paths, f.CacheFile)
	}
	if f.HasUnsavedMembers {
		paths = append(paths, filepath.Clean(f.Saved.Folder)+"/")
	}
	return paths
}

// volatile returns a note if the entries are saved in a place that the operator has not chosen to last.
func (s Saved) volatile() []Finding {
	if !s.IsVolatile {
		return nil
	}
	return []Finding{{
		Name: CheckSaved, OK: true, What: "settings and counters survive a restart",
		Saw: "a reboot can lose the entries that are saved in " + s.Folder + ", and replacing all containers does",
		Fix: "to keep them, set state.folder to a volume, or set the systemd unit's StateDirectory, " +
			"and restart one sidecar at a time",
	}}
}

// unused returns a note for each state file that a sidecar has not read.
func (f Facts) unused() (notes []Finding) {
	for _, file := range f.Unused {
		fix := "if all nodes were stopped and settings are missing now, run `starling state restore " + file.Path +
			"` on one node; delete the file when you no longer need it"
		if file.IsWaiting {
			fix = "start another node; if the others are gone, remove them from discovery"
		}
		notes = append(notes, Finding{
			Name: CheckSaved, OK: true, What: "saved settings and counters were read",
			Saw: file.Path + " was not read: " + file.Why,
			Fix: fix,
		})
	}
	return notes
}

// UnsavedEntries returns a note if members have settings or counters that none of them saves. replies are those of all
// members to StatsMethod.
func UnsavedEntries(replies []*starlingv1.NodeVerdict) []*starlingv1.Finding {
	isSaved := map[string]bool{} // by state group
	for _, r := range replies {
		var s Stats
		if json.Unmarshal(r.GetPayload().GetData(), &s) != nil || s.Saves == nil {
			return nil // this member has not replied, and may be the one that saves them
		}
		for group, saves := range s.Saves {
			isSaved[group] = isSaved[group] || saves
		}
	}
	maps.DeleteFunc(isSaved, func(_ string, saved bool) bool { return saved })
	if len(isSaved) == 0 {
		return nil
	}
	saw := "no node saves the settings and counters"
	if _, hasCommon := isSaved[""]; !hasCommon {
		saw += " of these state groups: " + list(slices.Sorted(maps.Keys(isSaved)))
	}
	return []*starlingv1.Finding{{
		Ok: true, What: "settings and counters survive a stop of all nodes", Saw: saw,
		Fix: "to keep them, set state.folder on at least one node that has them; a pod also needs a volume",
	}}
}
