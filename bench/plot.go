package main

import (
	"fmt"
	"html"
	"math"
	"strings"
)

// Sizes of the plot, in pixels.
const (
	plotWidth = 840
	labelEnd  = 440
	equal     = 585 // both systems are equally fast
	doubling  = 45
	rowHeight = 18
)

const plotFrame = `<svg xmlns="http://www.w3.org/2000/svg" width="%d" height="%d" font-family="sans-serif" font-size="12">
<rect width="100%%" height="100%%" fill="white"/>
<text x="10" y="20" font-size="14">Speed of Starling as a multiple of that of NATS or Redis (logarithmic scale)</text>
%s<path d="M%d 33V%d" stroke="black"/>
</svg>
`

// plot returns an SVG picture that shows how many times as fast as NATS or Redis Starling is, on a logarithmic scale.
func (p page) plot() string {
	x := func(factor float64) float64 { return equal + doubling*min(max(math.Log2(factor), -3), 4.5) }
	var rows strings.Builder
	y := 45
	for _, r := range p {
		w, _ := findWorkload(r.Workload)
		for _, other := range r.others() {
			if w.unit == "" || !strings.HasPrefix(other.System, nats.name) && other.System != redis.name {
				continue
			}
			factor, color := w.speed(r.Series[0], other), "#d9480f"
			if factor < 1 {
				color = "#5b6b7b"
			}
			label := html.EscapeString(fmt.Sprintf("%s (%s)", w.about, other.System))
			fmt.Fprintf(&rows, `<text x="%d" y="%d" text-anchor="end">%s</text>`, labelEnd, y+4, label)
			fmt.Fprintf(&rows, `<path d="M%d %dH%.1f" stroke="%s" stroke-width="12"/>`, equal, y, x(factor), color)
			fmt.Fprintf(&rows, `<text x="%.1f" y="%d">%s</text>`+"\n", max(x(factor), equal)+6, y+4, figure(factor))
			y += rowHeight
		}
	}
	return fmt.Sprintf(plotFrame, plotWidth, y, &rows, equal, y-6)
}
