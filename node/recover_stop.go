package node

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/starlingmesh/starling/extras/recovery"
	"github.com/starlingmesh/starling/internal/base/idle"
	"github.com/starlingmesh/starling/internal/base/life"
	"github.com/starlingmesh/starling/internal/base/userfile"
)

// A node that stops must not lose a mark. It calls writeMarks before it hands over its entries, and save at last. Its
// next process calls restore.

// writeMarks puts all marks into the state.
func (r *recoverer) writeMarks(ctx context.Context) {
	const lookEvery = time.Millisecond
	r.update(func(m *recovery.Machine) { m.Stop(time.Now()) })
	defer r.update((*recovery.Machine).HandOver)
	r.step() // it adopts the holds of lost callers
	for ctx.Err() == nil && r.hasUnwritten() {
		r.step()
		_ = idle.Sleep(ctx, lookEvery)
	}
}

func (r *recoverer) hasUnwritten() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.machine.HasUnwritten()
}

// recoveriesFile is the content of the file with the marks that no other node has.
type recoveriesFile struct {
	recovery.Saved

	Format  int       `json:"format"`
	Cluster string    `json:"cluster"`
	At      time.Time `json:"saved"`
}

const (
	recoveriesFormat = 1
	// recoveriesBytesMax is more than recovery.MarksMax marks need.
	recoveriesBytesMax = 32 << 20
)

// save writes the file if it is needed. It is called after the last call has ended.
func (r *recoverer) save() {
	r.restored.Do(r.restore) // a node that stops at once can get here first, and run would then remove the file
	r.mu.Lock()
	r.machine.Stop(time.Now()) // a node that ends because of an error has not left
	saved := r.machine.Save(r.isHandedOver.Load(), r.node.life.State().Has(life.Members))
	r.mu.Unlock()
	if len(saved.Marks)+len(saved.Called) == 0 {
		return
	}
	err := errors.New("the node has no place for files; set state.folder")
	if r.path != "" {
		content := recoveriesFile{Saved: saved, Format: recoveriesFormat, Cluster: r.node.cfg.Cluster, At: time.Now()}
		err = saveJSON(r.path, content)
	}
	// A line for each mark would exceed the limit of the log.
	names, since := map[string][]string{}, map[string]time.Time{}
	for _, m := range slices.Backward(saved.Marks) {
		names[m.Recovery] = append(names[m.Recovery], m.Instance)
		since[m.Recovery] = m.Since
	}
	for _, method := range slices.Sorted(maps.Keys(names)) {
		slices.Sort(names[method])
		fields := []any{
			"recovery", method, "instances", strings.Join(names[method], ","),
			"since", since[method].UTC().Format(time.RFC3339),
		}
		switch {
		case err != nil:
			r.node.log.Warn("pending recoveries are lost because the sidecar stops; call the method on these instances",
				append(fields, "err", err)...)
		case r.node.cfg.State.Folder == "":
			r.node.log.Warn("no other node has the pending recoveries; they continue when this sidecar starts again, but "+
				"are lost with the directory of their file, as in a reboot; set state.folder", append(fields, "file", r.path)...)
		default:
			r.node.log.Warn("no other node has the pending recoveries; they continue when this sidecar starts again",
				append(fields, "file", r.path)...)
		}
	}
}

// restore reads the file, and removes it so that no mark is executed twice.
func (r *recoverer) restore() {
	if r.path == "" {
		return
	}
	var content recoveriesFile
	data, err := userfile.Read(r.path, recoveriesBytesMax)
	if errors.Is(err, fs.ErrNotExist) {
		return
	}
	if err == nil {
		err = json.Unmarshal(data, &content)
	}
	if err == nil && content.Format != recoveriesFormat {
		err = fmt.Errorf("it has the format %d, which this version does not know", content.Format)
	}
	if err == nil {
		if content.Cluster == r.node.cfg.Cluster && time.Since(content.At) < recovery.KeepFor {
			r.update(func(m *recovery.Machine) { m.Restore(time.Now(), content.Saved) })
		}
		err = os.Remove(r.path)
	}
	if err != nil {
		r.node.log.Warn("cannot take over the pending recoveries of the last process", "file", r.path, "err", err)
	}
}
