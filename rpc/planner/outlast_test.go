package planner

import (
	"slices"
	"strings"
	"testing"
	"time"
)

// sidecarLives returns each way in which up to two sidecars follow that of b while its application goes on. All but the
// last one end before the application has reached them.
func sidecarLives() (stories [][]string) {
	var extend func(story []string, name string, more int)
	extend = func(story []string, name string, more int) {
		stories = append(stories, story)
		if more == 0 {
			return
		}
		for _, pause := range []string{"wait 100ms", "wait 3s", "wait 20s"} {
			for _, next := range [][2]string{{"join", name}, {"take-over", name + "2"}} {
				joined := slices.Concat(story, []string{pause, next[0] + " " + name, "wait 500ms"})
				stories = append(stories, slices.Concat(joined, []string{"serve " + next[1]}))
				for _, end := range []string{"stop ", "down "} {
					extend(slices.Concat(joined, []string{end + next[1]}), next[1], more-1)
				}
			}
		}
	}
	extend([]string{"restart b"}, "b", 2)
	extend([]string{"down b"}, "b", 2)
	return stories
}

func TestNoCallSucceedsWithoutAnApplicationThatOutlastsItsSidecars(t *testing.T) {
	for _, list := range []string{"wait 0s", "list a b"} {
		for _, lives := range sidecarLives() {
			lives = slices.Concat(lives, []string{"wait 3s", "wait 70s"})
			for n := range len(lives) {
				lines := slices.Concat([]string{"members a b", list}, lives[:n+1], []string{"call"}, lives[n+1:])
				if log, isWrong := succeedsWithoutB(t, lines); isWrong {
					t.Errorf("%s\n%s", strings.Join(lines, "; "), log)
				}
			}
		}
	}
}

// succeedsWithoutB runs a story with one call.
func succeedsWithoutB(t *testing.T, lines []string) (log string, isWrong bool) {
	d := newDriver()
	for _, line := range lines {
		d.do(t, strings.Fields(line))
		d.pass(time.Millisecond)
	}
	d.pass(time.Minute)
	c := d.calls[0]
	return d.log.String(), c.replied < 2 && c.failed == 0 && !strings.Contains(d.log.String(), "left out: b")
}
