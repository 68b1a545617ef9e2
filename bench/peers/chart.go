package main

import (
	"fmt"
	"html"
	"slices"
	"strings"
)

// theme holds the colors of a chart.
type theme struct{ text, faint, ours, others string }

var (
	light = theme{text: "#1f2328", faint: "#59636e", ours: "#0969da", others: "#b6bfc9"}
	dark  = theme{text: "#f0f6fc", faint: "#9198a1", ours: "#4493f8", others: "#4d5560"}
)

// The dimensions of a chart, in pixels. Its panels are arranged in two columns.
const (
	panelWidth, panelGap   = 420, 20
	labelWidth, valueWidth = 150, 62
	barHeight, barPitch    = 14, 20
	headHeight, footHeight = 40, 16
	across                 = 2
)

// chart draws a panel of bars for each of the main columns, as SVG.
func (r *results) chart(t theme) string {
	far := roundTrips[len(roundTrips)-1]
	lines := [][across]column{
		{enqueueOne, enqueueBatch},
		{enqueueMany, ownConnections},
		{largePayloads, tlsConnections},
		{drained, lifecycle},
		{pickupP50, pickupP99},
		{enqueueMany.at(far), pickupP50.at(far)},
	}
	var panels strings.Builder
	y := 0
	for _, line := range lines {
		bars := 0
		for i, c := range line {
			rows := measured(slices.Concat(r.withMembers(1), r.withMembers(3)), c)
			if len(rows) == 0 {
				continue
			}
			fmt.Fprintf(&panels, `<g transform="translate(%d %d)">`+"\n", i*(panelWidth+panelGap), y)
			panel(&panels, rows, c, t)
			panels.WriteString("</g>\n")
			bars = max(bars, len(rows))
		}
		if bars > 0 {
			y += headHeight + bars*barPitch + footHeight
		}
	}
	const legend = "Every acknowledged task is on disk. Clients and servers share one machine. Longer bars are better, except for pick-up."
	return fmt.Sprintf(`<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 %d %d"
 font-family="system-ui, sans-serif" font-size="12" fill="%s">
%s<text x="0" y="%d" fill="%s">%s</text>
</svg>
`, across*panelWidth+panelGap, y+barPitch, t.text, panels.String(), y+11, t.faint, legend)
}

// panel draws the bars of one column.
func panel(b *strings.Builder, rows []row, c column, t theme) {
	most := 0.0
	for _, r := range rows {
		v, _ := r.median(c)
		most = max(most, v)
	}
	title := c.short
	if c.rtt > 0 {
		title = fmt.Sprintf("%s, %d ms apart", title, c.rtt.Milliseconds())
	}
	fmt.Fprintf(b, `<text x="0" y="24" font-size="14" font-weight="600">%s</text>`+"\n", html.EscapeString(title))
	for i, r := range rows {
		y := headHeight + i*barPitch
		fmt.Fprintf(b, `<text x="0" y="%d">%s</text>`, y+11, html.EscapeString(r.peer.name))
		v, _ := r.median(c)
		color := t.others
		if strings.HasPrefix(r.peer.name, "Rowlock") {
			color = t.ours
		}
		width := max(1, v/most*(panelWidth-labelWidth-valueWidth))
		fmt.Fprintf(b, `<rect x="%d" y="%d" width="%.1f" height="%d" rx="2" fill="%s"/>`, labelWidth, y, width, barHeight, color)
		fmt.Fprintf(b, `<text x="%.1f" y="%d" fill="%s">%s</text>`+"\n", labelWidth+width+6, y+11, t.faint, c.format(v))
	}
}
