package discovery

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"
)

func TestLiveMembersAreReadFromTheCacheFileAfterARestart(t *testing.T) {
	path := filepath.Join(t.TempDir(), "peers.json")
	cache := func(c *Config) { c.CacheFile = path }
	bubble(t, func(t *testing.T) {
		s := newScript()
		r := run(t, cache, s.source("one"))
		r.Up("node-a", []string{addr("a"), "[fd00::1]:7000"})
		r.Up("node-b", []string{addr("b")})
		wait(31 * time.Second)
		if _, err := os.Stat(path); err != nil {
			t.Error(err)
		}
		r.Up("node-c", []string{addr("c")})
		r.stop() // writes the file
	})
	bubble(t, func(t *testing.T) {
		s := newScript()
		r := run(t, cache, s.source("one"))
		s.fail(errors.New("no response"))
		wait(hour)
		want := []string{addr("a"), addr("b"), addr("c")}
		slices.Sort(want)
		if r.last() != strings.Join(want, " ") {
			t.Fatalf("contacts are %q, want %q", r.last(), want)
		}
		if c := r.contacts[0][0]; c.Listed {
			t.Error("a contact from the cache file counts as listed")
		}
		s.observe(Partial{Candidates: peers("z")})
		wait(hour)
		if r.last() != "z" {
			t.Errorf("contacts are %q, want z: the cache file is too old", r.last())
		}
	})
	bubble(t, func(t *testing.T) { // a node that finds no member keeps the old file
		r := run(t, cache, newScript().source("one"))
		wait(hour)
		r.stop()
		if peers, err := readCache(path); err != nil || len(peers) != 3 {
			t.Errorf("the file has %v, %v, want the three from before", peers, err)
		}
	})
}

func TestACacheFileThatCannotBeWrittenIsReported(t *testing.T) {
	bubble(t, func(t *testing.T) {
		dir := filepath.Join(t.TempDir(), "not-there")
		s := newScript()
		r := run(t, func(c *Config) { c.CacheFile = filepath.Join(dir, "peers.json") }, s.source("one"))
		r.Up("node-a", []string{addr("a")})
		wait(5 * time.Minute)
		if got := r.Snapshot().Cache.Degraded; !strings.Contains(got, "no such file") || r.logged("cannot write discovery.cache_file") != 1 {
			t.Errorf("cache error %q, logged %d times", got, r.logged("cannot write discovery.cache_file"))
		}
		if err := os.Mkdir(dir, 0o700); err != nil {
			t.Fatal(err)
		}
		wait(time.Minute)
		if r.Snapshot().Cache.Degraded != "" {
			t.Error("the error is still there although the file can be written")
		}
		if got := r.logged("can be written again"); got != 1 {
			t.Errorf("the end of the error is logged %d times, want once", got)
		}
		if left, _ := filepath.Glob(filepath.Join(dir, "*.tmp")); len(left) != 0 {
			t.Errorf("temporary files are left: %v", left)
		}
	})
}

func TestAFailedWriteLeavesNoTemporaryFile(t *testing.T) {
	dir := t.TempDir()
	path := filepath.Join(dir, "peers.json")
	if err := os.Mkdir(path, 0o700); err != nil { // nothing can be renamed to it
		t.Fatal(err)
	}
	if err := WriteFile(path, []byte("x")); err == nil {
		t.Error("a directory was replaced")
	}
	if left, _ := filepath.Glob(path + ".*"); len(left) != 0 {
		t.Errorf("temporary files are left: %v", left)
	}
}

func TestAnInvalidCacheFileIsIgnored(t *testing.T) {
	for _, text := range []string{"", "{", `{"version":2}`, `[]`, `{"version":1,"peers":[[],["nope"]]}`} {
		path := filepath.Join(t.TempDir(), "peers.json")
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		bubble(t, func(t *testing.T) {
			s := newScript()
			r := run(t, func(c *Config) { c.CacheFile = path }, s.source("one"))
			s.observe(Partial{Candidates: peers("a")})
			wait(time.Second)
			if r.last() != "a" {
				t.Errorf("%q: contacts are %q, want a", text, r.last())
			}
		})
	}
}

func TestTheCacheFileIsLimited(t *testing.T) {
	f := newFixture(t)
	for i := range 300 {
		f.up("p" + string(rune('0'+i%10)) + string(rune('0'+i/10)))
	}
	if n := len(f.r.liveMembers(cacheMax)); n != cacheMax {
		t.Errorf("%d members, want %d", n, cacheMax)
	}
}

func TestOnlyACacheFileThatExistsAndCannotBeUsedCausesAWarning(t *testing.T) {
	for name, c := range map[string]struct{ text, cause string }{
		"missing":         {},
		"invalid":         {"{", "parse:"},
		"a later version": {`{"version":2,"peers":[["10.0.0.2:1"]]}`, "unsupported version 2"},
		"too large":       {strings.Repeat(" ", cacheBytesMax+1), "is longer than"},
	} {
		path := filepath.Join(t.TempDir(), "peers.json")
		if c.text != "" {
			writeFile(t, path, []byte(c.text))
		}
		bubble(t, func(t *testing.T) {
			r := run(t, func(c *Config) { c.CacheFile = path })

			hasWarned := r.logged("cannot read discovery.cache_file") == 1
			if hasWarned != (c.cause != "") || r.logged(c.cause) == 0 || len(r.Snapshot().Candidates) > 0 {
				t.Errorf("%s: want no candidate and the cause %q, but the log is %q", name, c.cause, &r.log)
			}
		})
	}
}

func writeFile(t *testing.T, path string, data []byte) {
	t.Helper()
	if err := os.WriteFile(path, data, 0o600); err != nil {
		t.Fatal(err)
	}
}

func TestOnlyTheFirstMembersOfALongCacheFileAreRead(t *testing.T) {
	path := filepath.Join(t.TempDir(), "peers.json")
	writeFile(t, path, []byte(`{"version":1,"peers":[`+strings.Repeat("[],", cacheMax)+"[]]}"))

	if peers, err := readCache(path); err != nil || len(peers) != cacheMax {
		t.Errorf("got %d members, %v, want %d", len(peers), err, cacheMax)
	}
}

func TestTheCacheFileIsWrittenSoonAndThenAfterChangesTwiceAMinute(t *testing.T) {
	path := filepath.Join(t.TempDir(), "peers.json")
	bubble(t, func(t *testing.T) {
		r := run(t, func(c *Config) { c.CacheFile = path })
		wantWritten := func(after time.Duration, want bool) {
			t.Helper()
			wait(after)
			if isWritten := os.Remove(path) == nil; isWritten != want {
				t.Errorf("after %v more, written is %t", after, isWritten)
			}
		}

		r.Up("node-a", []string{addr("a")})
		wantWritten(5*time.Second, true)
		r.Up("node-b", []string{addr("b")})
		wantWritten(29*time.Second, false)
		wantWritten(time.Second, true)
		wantWritten(time.Minute, false)

		if got := r.logged("cache_file"); got > 0 {
			t.Errorf("writes that succeed are logged %d times", got)
		}
	})
}

func TestEachNodeSavesItsOwnChoiceOfTheMembersWithAddresses(t *testing.T) {
	choice := func(self string) string {
		f := newFixture(t)
		f.r.cfg.Self = self
		f.up("a b c d e f g h i j k l m n o p")
		f.r.up("node-without", nil)
		if got := len(f.r.liveMembers(cacheMax)); got != 16 {
			t.Errorf("%d members are saved, want the 16 with an address", got)
		}
		return fmt.Sprint(f.r.liveMembers(8))
	}

	if first := choice("x"); first != choice("x") || first == choice("y") {
		t.Error("want the same choice each time on one node, and another one on another node")
	}
}

func TestAFileIsReadWithoutItsByteOrderMark(t *testing.T) {
	path := filepath.Join(t.TempDir(), "peers")
	writeFile(t, path, []byte("\ufeffa"))

	if got, err := ReadFile(path, 10); err != nil || string(got) != "a" {
		t.Errorf("got %q, %v, want a", got, err)
	}
}
