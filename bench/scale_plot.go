package main

import (
	"fmt"
	"html"
	"math"
	"slices"
	"strings"
)

// The plot over the size has a panel for each quantity. Lengths are in pixels.
const (
	panelsInRow = 3
	panelWidth  = plotWidth / panelsInRow
	panelHeight = 185
	axisWidth   = 200
	axisHeight  = 115
	legendEnd   = 50
)

const scaleFrame = `<svg xmlns="http://www.w3.org/2000/svg" width="%d" height="%d" font-family="sans-serif" ` +
	`font-size="11">
<rect width="100%%" height="100%%" fill="white"/>
<text x="10" y="20" font-size="14">Costs and times of real processes over the number of nodes</text>
%s</svg>
`

// scaleStyles has the attributes of each system's line.
var scaleStyles = map[string]string{
	starling.name: `stroke="#d9480f" stroke-width="2.5"`,
	onTree.name:   `stroke="#f59f00" stroke-width="2.5"`,
	erlang.name:   `stroke="#2f9e44" stroke-width="1.5"`,
	serf.name:     `stroke="#1971c2" stroke-width="1.5"`,
	nats.name:     `stroke="#5b6b7b" stroke-width="1.5"`,
}

var plottedNames = slices.DeleteFunc(slices.Clone(scaleNames), func(name string) bool { return name == simulated })

// plot returns an SVG picture of the quantities over the number of nodes. It omits the simulator, whose times and
// bytes cannot be compared with those of real processes.
func (r *scaleRun) plot() string {
	isSimulated := func(row scaleRow) bool { return row.System == simulated }
	measured := &scaleRun{Rows: slices.DeleteFunc(slices.Clone(r.Rows), isSimulated)}
	var b strings.Builder
	for i, system := range plottedNames {
		x := 10 + 145*i
		fmt.Fprintf(&b, `<path d="M%d 38h24" %s/><text x="%d" y="42">%s</text>`+"\n", x, scaleStyles[system], x+30, system)
	}
	plotted := slices.DeleteFunc(slices.Clone(quantities), func(q quantity) bool { return !q.isPlotted })
	for i, q := range plotted {
		fmt.Fprintf(&b, `<g transform="translate(%d %d)">%s</g>`+"\n",
			i%panelsInRow*panelWidth+55, legendEnd+i/panelsInRow*panelHeight+40, measured.panel(q))
	}
	rows := (len(plotted) + panelsInRow - 1) / panelsInRow
	return fmt.Sprintf(scaleFrame, plotWidth, legendEnd+rows*panelHeight, &b)
}

// panel draws one quantity. The origin is the upper left corner of its axes.
func (r *scaleRun) panel(q quantity) string {
	var values []float64
	for _, row := range r.Rows {
		if v, has := row.Figures[q.key]; has {
			values = append(values, v)
		}
	}
	if values == nil {
		return ""
	}
	sizes := r.sizes()
	across := axis{ticks: []float64{float64(sizes[0]), float64(sizes[len(sizes)-1])}, isLog: true}
	up := axisFor(slices.Min(values), slices.Max(values))
	x := func(size int) float64 { return axisWidth * across.place(float64(size)) }
	y := func(v float64) float64 { return axisHeight * (1 - up.place(v)) }
	title := q.about
	if up.isLog {
		title += " (log scale)"
	}
	var b strings.Builder
	fmt.Fprintf(&b, `<text x="-45" y="-14" font-size="12" font-weight="bold">%s</text>`, html.EscapeString(title))
	for _, tick := range up.ticks {
		fmt.Fprintf(&b, `<path d="M0 %.1fh%d" stroke="#ddd"/>`, y(tick), axisWidth)
		fmt.Fprintf(&b, `<text x="-8" y="%.1f" text-anchor="end">%s</text>`, y(tick)+4, figure(tick))
	}
	for _, size := range sizes {
		fmt.Fprintf(&b, `<text x="%.1f" y="%d" text-anchor="middle">%s</text>`, x(size), axisHeight+17, figure(float64(size)))
	}
	for _, system := range plottedNames {
		var points []string
		fmt.Fprintf(&b, `<g fill="none" %s>`, scaleStyles[system])
		for _, row := range r.having(q.key, system) {
			points = append(points, fmt.Sprintf("%.1f,%.1f", x(row.Nodes), y(row.Figures[q.key])))
			fmt.Fprintf(&b, `<circle cx="%.1f" cy="%.1f" r="2"/>`, x(row.Nodes), y(row.Figures[q.key]))
		}
		fmt.Fprintf(&b, `<polyline points="%s"/></g>`, strings.Join(points, " "))
	}
	return b.String()
}

// An axis reaches from its first tick to its last one.
type axis struct {
	ticks []float64
	isLog bool
}

// axisFor returns an axis that begins at zero, or a logarithmic one if the small values would all look like zero.
func axisFor(least, most float64) axis {
	if least >= 0.1 && most > 50*least {
		a := axis{isLog: true}
		for power := math.Floor(math.Log10(least)); power < math.Log10(most)+1; power++ {
			a.ticks = append(a.ticks, math.Pow(10, power))
		}
		return a
	}
	unit := math.Pow(10, math.Floor(math.Log10(max(most, 1))))
	top := unit * max(1, math.Ceil(most/unit))
	return axis{ticks: []float64{0, top / 2, top}}
}

// place returns the position of a value, from 0 to 1.
func (a axis) place(v float64) float64 {
	first := a.ticks[0]
	last := a.ticks[len(a.ticks)-1]
	if a.isLog {
		return math.Log(v/first) / math.Log(last/first)
	}
	return (v - first) / (last - first)
}
