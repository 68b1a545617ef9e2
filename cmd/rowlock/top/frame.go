package top

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/charmbracelet/x/ansi"

	"github.com/rowlock/rowlock/internal/render"
)

// terminal describes a terminal's size and capabilities, and renders text for it.
type terminal struct {
	width, height int // 0 means unlimited
	colours       bool
	blocks        bool // Unicode block characters are available
}

// ANSI SGR codes for colors and text styles.
const (
	bold   = "1"
	faint  = "2"
	red    = "31"
	green  = "32"
	yellow = "33"
)

// paint applies a color to text, if colors are enabled and neither argument is empty.
func (l terminal) paint(colour, text string) string {
	if !l.colours || colour == "" || text == "" {
		return text
	}
	return "\x1b[" + colour + "m" + text + "\x1b[0m"
}

// figure is one summary line of the overview.
type figure struct {
	name, value string
	steps       []float64 // data points of the sparkline
	note        string
	colour      string // color of the value
}

const (
	nameWidth  = 13
	valueWidth = 9
	chartWidth = 30
)

// queueView is the user's filter, sort order and scroll position in the queue table.
type queueView struct {
	name  string // substring that queue names must contain
	order int    // index of the sort column; len(columns) sorts by name
	from  int    // index of the first visible queue
}

// frame renders an overview for --once.
func frame(o *overview, l terminal) string {
	return l.join(append(l.top(o, ""), l.table(o.Queues, queueView{}, len(o.Queues))...))
}

// screen renders an overview that fills the terminal. staleReason explains why the data is out of
// date, and is empty if it is current. keys is the help line at the bottom.
func (l terminal) screen(o *overview, staleReason string, r queueView, keys string) string {
	lines := l.top(o, staleReason)
	maxRows := max(l.height-len(lines)-2, 1)
	lines = append(lines, l.table(r.queues(o), r, maxRows)...)
	if l.height > len(lines) {
		lines = append(lines, make([]string, l.height-len(lines)-1)...)
		lines = append(lines, l.paint(faint, l.cut(keys)))
	}
	return l.join(lines[:min(len(lines), l.height)])
}

func (l terminal) join(lines []string) string {
	for i := range lines {
		lines[i] = strings.TrimRight(lines[i], " ")
	}
	return strings.Join(lines, "\n")
}

// top renders the lines above the queue table.
func (l terminal) top(o *overview, staleReason string) []string {
	lines := []string{l.head(o)}
	if staleReason != "" {
		lines = append(lines, l.paint(red, l.cut(staleReason)))
	}
	lines = append(lines, "")
	for _, f := range figures(o) {
		lines = append(lines, l.figure(f))
	}
	return append(lines, "")
}

func (l terminal) head(o *overview) string {
	leader := "no leader"
	if o.Leader != "" {
		leader = o.Leader + " leads"
	}
	text := fmt.Sprintf("Rowlock  %s, %s", render.Count(uint64(o.Members), "member"), leader)
	if at := o.At.Format("  15:04:05 UTC"); l.width == 0 || len(text)+len(at) <= l.width {
		text += at
	}
	return l.paint(bold, l.cut(text))
}

func figures(o *overview) []figure {
	a := o.activity
	waiting := "no backlog"
	if o.Pending > 0 {
		waiting = fmt.Sprintf("oldest %s, %s", span(o.OldestPendingSeconds), backlogTrend(o))
	}
	running := ""
	if o.Ended > 0 {
		running = fmt.Sprintf("median %s, 95%% %s", span(o.RanMedianSeconds), span(o.RanP95Seconds))
	}
	failed := ""
	dead := ""
	if o.Ended > 0 {
		failed = fmt.Sprintf("%.1f%% in an hour", 100*float64(o.Failed)/float64(o.Ended))
	}
	if o.NewDeadLetters > 0 {
		dead = fmt.Sprintf("%s new in an hour", number(o.NewDeadLetters))
	}
	return []figure{
		{"Completed", rate(o.CompletedPerSecond), floats(a.GetCompleted()), rate(o.EnqueuedPerSecond) + " enqueued", green},
		{"Waiting", number(o.Pending), floats(a.GetPending()), waiting, warn(o.Pending > 0, yellow)},
		{"Running", number(o.Running), floats(a.GetRunning()), running, ""},
		{"Failed", number(o.Failed), floats(a.GetFailedAttempts()), failed, warn(o.Failed > 0, yellow)},
		{"Dead letters", number(o.DeadLetters), floats(a.GetDeadLetter()), dead, warn(o.DeadLetters > 0, red)},
	}
}

func warn(yes bool, colour string) string {
	if yes {
		return colour
	}
	return ""
}

// backlogTrend describes the backlog's trend over the last minute, and estimates when a shrinking
// backlog will be gone. It uses the backlog's length rather than the enqueue and completion rates,
// because tasks can also fail or be scheduled for later.
func backlogTrend(o *overview) string {
	a := o.activity
	if ratePerSecond(a, a.GetStarted()) == 0 {
		return "no tasks are starting"
	}
	pending := floats(a.GetPending())
	steps := lastMinute(a, len(pending)-1)
	if steps < 1 {
		return "steady"
	}
	now := pending[len(pending)-1]
	before := pending[len(pending)-1-steps]
	switch noise := 1 + before/50; {
	case now > before+noise:
		return "growing"
	case now >= before-noise:
		return "steady"
	}
	return "done in " + span(float64(o.Pending)/(before-now)*float64(steps)*a.GetStepSeconds())
}

func (l terminal) figure(f figure) string {
	text := fmt.Sprintf("%-*s%*s", nameWidth, f.name, valueWidth, f.value)
	if l.width > 0 && len(text) > l.width {
		return l.cut(text)
	}
	line := fmt.Sprintf("%-*s%s", nameWidth, f.name, l.paint(f.colour, fmt.Sprintf("%*s", valueWidth, f.value)))
	available := l.width - len(text) - 2
	if l.width == 0 {
		available = chartWidth + 2 + len(f.note)
	}
	if wide := min(available, chartWidth); wide >= chartWidth/3 {
		line += "  " + l.chart(f.steps, wide)
		available -= wide + 2
	}
	if available >= len(f.note) && f.note != "" {
		line += "  " + l.paint(faint, f.note)
	}
	return line
}

// chart renders the last width values as a sparkline, scaled to the largest of them.
func (l terminal) chart(steps []float64, width int) string {
	levels := []rune(" .:-=+*#")
	if l.blocks {
		levels = []rune("▁▂▃▄▅▆▇█")
	}
	steps = steps[max(0, len(steps)-width):]
	most := 0.0
	for _, v := range steps {
		most = max(most, v)
	}
	var b strings.Builder
	b.WriteString(strings.Repeat(" ", width-len(steps)))
	for _, v := range steps {
		i := 0
		if most > 0 {
			i = int(v / most * float64(len(levels)-1))
			if v > 0 {
				i = max(i, 1)
			}
		}
		b.WriteRune(levels[i])
	}
	return b.String()
}

// column is a column of the queue table.
type column struct {
	head  string
	width int
	cell  func(*queue) string
	by    func(*queue) float64 // sort key, in descending order
}

var columns = []column{
	{"waiting", 10, func(q *queue) string { return number(q.Pending) }, func(q *queue) float64 { return float64(q.Pending) }},
	{"oldest", 8, func(q *queue) string {
		if q.Pending == 0 {
			return "-"
		}
		return span(q.OldestPendingSeconds)
	}, func(q *queue) float64 { return q.OldestPendingSeconds }},
	{"running", 9, func(q *queue) string { return number(q.Running) }, func(q *queue) float64 { return float64(q.Running) }},
	{"dead", 8, func(q *queue) string { return number(q.DeadLetters) }, func(q *queue) float64 { return float64(q.DeadLetters) }},
	{"workers", 9, func(q *queue) string { return fmt.Sprint(q.Workers) }, func(q *queue) float64 { return float64(q.Workers) }},
	{"scheduled", 11, func(q *queue) string { return number(q.Scheduled) }, func(q *queue) float64 { return float64(q.Scheduled) }},
}

// sort selects the next sort column if by is 1, or the previous column if by is -1.
func (r *queueView) sort(by int) { r.order = (r.order + by + len(columns) + 1) % (len(columns) + 1) }

// sorted returns the name of the sort column.
func (r queueView) sorted() string {
	if r.order == len(columns) {
		return "name"
	}
	return columns[r.order].head
}

// queues returns the queues that match the filter, in the selected order. Ties keep the order of
// the overview.
func (r queueView) queues(o *overview) []queue {
	var found []queue
	for i := range o.Queues {
		if strings.Contains(strings.ToLower(o.Queues[i].Name), strings.ToLower(r.name)) {
			found = append(found, o.Queues[i])
		}
	}
	slices.SortStableFunc(found, func(a, b queue) int {
		if r.order == len(columns) {
			return strings.Compare(a.Name, b.Name)
		}
		by := columns[r.order].by
		return cmp.Compare(by(&b), by(&a))
	})
	return found
}

// table renders the header and up to maxRows queues, starting at r.from.
func (l terminal) table(queues []queue, r queueView, maxRows int) []string {
	if len(queues) == 0 {
		if r.name != "" {
			return []string{l.cut("No queues match.")}
		}
		return []string{l.cut("No tasks yet.")}
	}
	name := 12
	for i := range queues {
		name = max(name, len(queues[i].title()))
	}
	shown := columns
	if l.width > 0 {
		name = min(name, max(l.width/3, 12))
		for ; len(shown) > 0; shown = shown[:len(shown)-1] {
			total := name
			for _, c := range shown {
				total += c.width
			}
			if total <= l.width {
				break
			}
		}
	}
	head := l.paint(l.heading(r.order == len(columns)), fmt.Sprintf("%-*s", name, "QUEUE"))
	for i, c := range shown {
		head += l.paint(l.heading(r.order == i), fmt.Sprintf("%*s", c.width, strings.ToUpper(c.head)))
	}
	lines := []string{l.cut(head)}
	for _, q := range queues[r.from:min(r.from+maxRows, len(queues))] {
		line := fmt.Sprintf("%-*s", name, ansi.Truncate(q.title(), name, ""))
		for _, c := range shown {
			line += fmt.Sprintf("%*s", c.width, c.cell(&q))
		}
		line = l.cut(line)
		if q.Workers == 0 && q.Pending > 0 && !q.Paused {
			line = l.paint(red, line)
		}
		lines = append(lines, line)
	}
	return lines
}

// heading returns the style of a column heading.
func (l terminal) heading(sorted bool) string {
	if sorted {
		return bold
	}
	return faint
}

func (q *queue) title() string {
	if q.Paused {
		return q.Name + " (paused)"
	}
	if q.Held != nil {
		return fmt.Sprintf("%s (%d held)", q.Name, *q.Held)
	}
	return q.Name
}

// cut truncates text to the terminal's width.
func (l terminal) cut(text string) string {
	if l.width <= 0 {
		return text
	}
	return ansi.Truncate(text, l.width, "")
}

func floats(values []uint32) []float64 {
	out := make([]float64, len(values))
	for i, v := range values {
		out[i] = float64(v)
	}
	return out
}

func span(seconds float64) string { return render.Span(time.Duration(seconds * float64(time.Second))) }

func rate(perSecond float64) string {
	if perSecond >= 10 {
		return number(uint64(perSecond)) + "/s"
	}
	return number(uint64(perSecond*60+0.5)) + "/min"
}

// number formats n in full up to 9999, and abbreviates larger values, as in 12.3k and 4.56M.
func number(n uint64) string {
	switch {
	case n < 10_000:
		return fmt.Sprint(n)
	case n < 1_000_000:
		return fmt.Sprintf("%.1fk", float64(n)/1e3)
	}
	return fmt.Sprintf("%.2fM", float64(n)/1e6)
}
