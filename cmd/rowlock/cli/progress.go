package cli

import (
	"time"

	"github.com/schollz/progressbar/v3"

	"github.com/rowlock/rowlock/internal/render"
)

// Progress is a progress bar on stderr. Its methods do nothing if stderr is not a terminal.
type Progress struct{ bar *progressbar.ProgressBar }

// Progress starts a progress bar. A negative total means that the total is unknown.
func (p *Program) Progress(total int64, what, unit string) *Progress {
	if !IsTerminal(p.Stderr) {
		return &Progress{}
	}
	bar := progressbar.NewOptions64(total,
		progressbar.OptionSetWriter(render.Unguarded(p.Stderr)),
		progressbar.OptionSetDescription(what),
		progressbar.OptionSetItsString(unit),
		progressbar.OptionShowIts(),
		progressbar.OptionShowCount(),
		progressbar.OptionThrottle(100*time.Millisecond),
		progressbar.OptionSetWidth(30),
		progressbar.OptionClearOnFinish(),
	)
	bar.StartWithoutRender() // Otherwise the clock starts at the first Add, and the first rate is far too high.
	return &Progress{bar: bar}
}

// Add advances the bar by n. Errors are ignored, because a failure to draw the bar should not stop
// the operation.
func (g *Progress) Add(n int) {
	if g.bar != nil {
		_ = g.bar.Add(n)
	}
}

// Clear erases the bar so that other output can be printed. The next Add draws it again.
func (g *Progress) Clear() {
	if g.bar != nil {
		_ = g.bar.Clear()
	}
}

// Stop removes the bar from the terminal.
func (g *Progress) Stop() {
	if g.bar != nil {
		_ = g.bar.Finish()
		_ = g.bar.Exit()
	}
}

// Phases shows a progress bar for each phase of an operation in turn.
type Phases struct {
	p     *Program
	unit  string // unit of the counts, such as "tasks"
	phase string
	bar   *Progress
}

// Phases returns a Phases whose bars count the given unit.
func (p *Program) Phases(unit string) *Phases { return &Phases{p: p, unit: unit} }

// Show updates the bar, or replaces it if the phase has changed. A total of 0 means that the total
// is unknown.
func (g *Phases) Show(phase string, done, total int64) {
	if g.bar == nil || g.phase != phase {
		g.Stop()
		if total == 0 {
			total = -1
		}
		g.phase = phase
		g.bar = g.p.Progress(total, phase, g.unit)
	}
	if g.bar.bar != nil {
		_ = g.bar.bar.Set64(done)
	}
}

// Stop removes the current bar from the terminal.
func (g *Phases) Stop() {
	if g.bar != nil {
		g.bar.Stop()
	}
}
