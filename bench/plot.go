package main

import (
	"fmt"
	"html"
	"math"
	"strings"
)

// Sizes of the plot, in pixels.
const (
	plotWidth = 800
	labelEnd  = 360
	equal     = 540 // both systems are equally fast
	doubling  = 45
	rowHeight = 18
)

// plot returns an SVG picture that shows how many times as fast as NATS Starling is, on a logarithmic scale.
func (p page) plot() string {
	x := func(factor float64) float64 { return equal + doubling*min(max(math.Log2(factor), -3), 4.5) }
	var rows strings.Builder
	y := 45
	for _, r := range p {
		w, _ := findWorkload(r.Workload)
		for _, other := range r.Series[1:] {
			if w.unit == "" || !strings.HasPrefix(other.System, nats.name) {
				continue
			}
			factor, color := r.Series[0].to(other).median, "#d9480f"
			if w.unit == milliseconds {
				factor = 1 / factor
			}
			if factor < 1 {
				color = "#5b6b7b"
			}
			fmt.Fprintf(&rows, `<text x="%d" y="%d" text-anchor="end">%s, %d nodes</text><path d="M%d %dH%.1f" stroke="%s" stroke-width="12"/><text x="%.1f" y="%d">%s</text>`+"\n",
				labelEnd, y+4, html.EscapeString(w.about), r.Nodes, equal, y, x(factor), color, max(x(factor), equal)+6, y+4, figure(factor))
			y += rowHeight
		}
	}
	return fmt.Sprintf(`<svg xmlns="http://www.w3.org/2000/svg" width="%d" height="%d" font-family="sans-serif" font-size="12">
<rect width="100%%" height="100%%" fill="white"/><text x="10" y="20" font-size="14">Speed of Starling as a multiple of that of NATS (logarithmic scale; more is better)</text>
%s<path d="M%d 33V%d" stroke="black"/>
</svg>
`, plotWidth, y, &rows, equal, y-6)
}
