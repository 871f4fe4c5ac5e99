package directory

import (
	"fmt"
	"testing"

	"pgregory.net/rapid"

	"github.com/starlingmesh/starling/overlay/peer"
	"github.com/starlingmesh/starling/overlay/protocol"
)

// gossip has directories that receive different records about the same nodes, and exchange all their records.
type gossip struct {
	rt    *rapid.T
	lives []life
	dirs  []*Directory
	all   *Directory                    // received all records
	was   []map[peer.ID]protocol.Member // the members of each directory after the last step
}

// After any exchanges of records between directories, versions have never decreased (D1). After all of them have exchanged
// their records they are equal (D7), and another exchange changes nothing (D9).
func TestDirectoriesAreEqualAfterExchangingAllRecords(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		g := &gossip{rt: rt, all: newDirectory(idOf(0), nil)}
		for i := range 4 {
			g.lives = append(g.lives, lifeOf(idOf(i+1), fmt.Sprintf("name%d", i/2)).Draw(rt, "life"))
		}
		for range 3 { // with the same ID, so that the digests are comparable
			g.dirs = append(g.dirs, newDirectory(idOf(0), nil))
			g.was = append(g.was, map[peer.ID]protocol.Member{})
		}
		rt.Repeat(map[string]func(*rapid.T){"receive": g.receive, "receive again": g.receive, "exchange": g.exchangeAny, "": func(*rapid.T) { g.check() }})
		for range len(g.dirs) { // until each one has all records
			for i := range g.dirs {
				g.exchange(i, (i+1)%len(g.dirs))
			}
		}
		for i, d := range g.dirs {
			if d.digest != g.all.digest {
				rt.Fatalf("directory %d has %v, want %v", i, d.Roster().Members, g.all.Roster().Members)
			}
			if g.exchange(i, (i+1)%len(g.dirs)) {
				rt.Fatal("D9: an exchange between equal directories changed one")
			}
		}
	})
}

func (g *gossip) draw(n int) int { return rapid.IntRange(0, n-1).Draw(g.rt, "n") }

func (g *gossip) receive(*rapid.T) {
	rec := g.lives[g.draw(len(g.lives))].record(g.rt)
	g.dirs[g.draw(len(g.dirs))].apply(noon, &rec, idOf(9), &protocol.Out{})
	g.all.apply(noon, &rec, idOf(9), &protocol.Out{})
}

func (g *gossip) exchangeAny(*rapid.T) { g.exchange(g.draw(len(g.dirs)), g.draw(len(g.dirs))) }

// exchange merges all records of a directory into another one.
func (g *gossip) exchange(from, to int) (anyChange bool) {
	for _, r := range g.dirs[from].records.All() {
		if r != g.dirs[from].self {
			rec := r.export()
			changed, _ := g.dirs[to].apply(noon, &rec, idOf(9), &protocol.Out{})
			anyChange = anyChange || changed
		}
	}
	return anyChange
}

// check fails the test if a version has decreased.
func (g *gossip) check() {
	for i, d := range g.dirs {
		for _, m := range d.Roster().Members {
			was, known := g.was[i][m.Entry.ID]
			switch {
			case !known:
			case was.Entry.Newer(m.Entry) && !m.Entry.Left, was.Entry.Left && !m.Entry.Left, m.Down < was.Down:
				g.rt.Fatalf("D1: %+v became %+v", was, *m)
			}
			g.was[i][m.Entry.ID] = *m
		}
	}
}
