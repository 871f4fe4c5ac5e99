package figures

import (
	"flag"
	"fmt"
	"math"
	"os"
	"regexp"
	"strings"
	"testing"
)

var page = flag.Bool("page", false, "write docs/contributing/protocols.md and its diagrams from the report")

const docs = "../../../../docs/contributing/"

const introduction = `# Simulations of the protocols

How Starling's protocols behave in a simulation, next to the figures of the papers that they implement. The time is simulated,
so the figures do not depend on the machine. They change a little with the code; ` + "`make soak PART=figures`" + `
measures them again.

Links have a latency of 0.2 to 0.8 ms and lose nothing, and applications reply within 0.5 ms. Each figure comes from one random
seed. The papers used 10,000 nodes; the first column has our number.

The figures of HyParView, Plumtree and calls use the start that gives the deepest overlay: all nodes at once, through
three seeds. ` + "`TestTheOverlayIsAsShallowAsARandomGraph`" + ` compares ten ways to start a cluster. In each, the
farthest node may be at most 1.15 times as many hops away as in a random graph.

* **Broadcasts at once** are 50 broadcasts in the ten seconds after a crash. They count as received until two seconds after the
  last one, so repairs are included. The HyParView paper sends 1,000 broadcasts before any repair.
* **Three zones** add round trips of 1, 1.5 and 2 ms, and **three regions** those of 30, 130 and 150 ms. These figures
  are medians of five seeds, or of one above 300 nodes. Abcasts have a steady sender in each zone; its first one is the
  **flood**. A partial partition begins 40 s before the machine is lost.
* **Redundancy** is the number of unnecessary copies of a broadcast per node.

![reached after a crash](crash.svg)
![messages of a call to all nodes](calls.svg)

| nodes | figure | paper | measured | note |
|---|---|---|---|---|
`

// TestPageHasTheFiguresOfTheReport compares the page with the committed report, or writes it.
func TestPageHasTheFiguresOfTheReport(t *testing.T) {
	report := readReport(t)
	text := introduction
	for _, key := range sortedKeys(report) {
		cells := report[key]
		_, note, _ := strings.Cut(cells[5], ": ")
		text += "| " + strings.Join([]string{cells[0], cells[1], cells[2], cells[4], note}, " | ") + " |\n"
	}
	for name, want := range map[string]string{
		"protocols.md": text,
		"crash.svg": plot("% of survivors reached, by % of nodes crashed (hollow: the paper)", report,
			`figure 2: (\d+) % crash, broadcasts at once`),
		"calls.svg": plot("messages per node of a call to all nodes, by number of nodes", report, `^(\d+) \| call to all nodes: messages`),
	} {
		if *page {
			if err := os.WriteFile(docs+name, []byte(want), 0o600); err != nil {
				t.Fatal(err)
			}
			continue
		}
		if got, err := os.ReadFile(docs + name); err != nil || string(got) != want {
			t.Errorf("%s does not match the report; run make soak PART=figures (%v)", name, err)
		}
	}
}

// plot returns a diagram of the figures that match a pattern. The first group of the pattern is the x value. If there are
// several for the same x, the one with the most nodes counts.
func plot(title string, report map[string][]string, pattern string) string {
	re := regexp.MustCompile(pattern)
	ours, papers := map[float64]float64{}, map[float64]float64{}
	var xs []float64
	maxX, maxY := 1.0, 1.0
	for _, key := range sortedKeys(report) {
		m := re.FindStringSubmatch(key)
		if m == nil {
			continue
		}
		x, y := number(m[1]), number(report[key][4])
		if _, again := ours[x]; !again {
			xs = append(xs, x)
		}
		ours[x], papers[x] = y, number(report[key][2])
		maxX, maxY = max(maxX, x), max(maxY, y)
	}
	var b strings.Builder
	fmt.Fprintf(&b, `<svg xmlns="http://www.w3.org/2000/svg" width="520" height="300" font-family="sans-serif" font-size="11">`+
		"\n"+`<rect width="520" height="300" fill="white"/>`+ // black would vanish on a dark page
		"\n"+`<text x="20" y="20" font-size="12">%s</text>`+"\n"+`<path d="M40 40V260H480" fill="none" stroke="black"/>`+"\n", title)
	maxY = math.Ceil(maxY)
	top := func(y float64) float64 { return 260 - 200*y/maxY }
	for _, y := range []float64{0, maxY / 2, maxY} {
		fmt.Fprintf(&b, `<path d="M36 %.0fh4" stroke="black"/><text x="33" y="%.0f" text-anchor="end">%g</text>`+"\n",
			top(y), top(y)+4, y)
	}
	for _, x := range xs {
		left := 40 + 400*x/maxX
		if papers[x] > 0 {
			fmt.Fprintf(&b, `<circle cx="%.0f" cy="%.0f" r="5" fill="none" stroke="gray"/>`+"\n", left, top(papers[x]))
		}
		fmt.Fprintf(&b, `<circle cx="%.0f" cy="%.0f" r="3"/><text x="%.0f" y="%.0f" font-size="9">%g</text>`+
			`<text x="%.0f" y="275">%g</text>`+"\n",
			left, top(ours[x]), left-8, top(ours[x])-9, math.Round(ours[x]*100)/100, left-5, x)
	}
	b.WriteString("</svg>\n")
	return b.String()
}
