package top

import (
	"context"
	"fmt"
	"io"
	"time"
	"unicode"

	tea "charm.land/bubbletea/v2"
)

// screen is the Bubble Tea model of the interactive overview.
type screen struct {
	terminal terminal
	every    time.Duration
	load     func() (*overview, error)

	last        *overview
	staleReason string // why last is out of date; empty if it is current
	view        queueView
	typing      bool // keys edit the queue filter
	requests    int  // number of the current refresh
}

type (
	refreshedMsg struct {
		overview *overview
		err      error
	}
	refreshDueMsg  int // the refresh with this number is due
	refreshLateMsg int // one interval has passed since the refresh with this number started
)

// show displays and refreshes the overview until the user quits or ctx is cancelled.
func show(ctx context.Context, in io.Reader, out io.Writer, l terminal, every time.Duration, load func(context.Context) (*overview, error)) error {
	first, err := load(ctx)
	if err != nil {
		return err
	}
	s := &screen{terminal: l, every: every, load: func() (*overview, error) { return load(ctx) }, last: first}
	_, err = tea.NewProgram(s, tea.WithContext(ctx), tea.WithInput(in), tea.WithOutput(out), tea.WithoutSignalHandler()).Run()
	if ctx.Err() == nil {
		return err
	}
	return nil // A signal stopped the program.
}

func (s *screen) Init() tea.Cmd { return s.pause() }

// pause schedules the next refresh.
func (s *screen) pause() tea.Cmd {
	s.requests++
	number := s.requests
	return tea.Tick(s.every, func(time.Time) tea.Msg { return refreshDueMsg(number) })
}

// stale marks the displayed overview as out of date.
func (s *screen) stale(why string) {
	s.staleReason = fmt.Sprintf("Not updated since %s; %s", s.last.At.Format("15:04:05"), why)
}

func (s *screen) refresh() tea.Msg {
	o, err := s.load()
	return refreshedMsg{overview: o, err: err}
}

func (s *screen) Update(msg tea.Msg) (tea.Model, tea.Cmd) {
	var next tea.Cmd
	switch msg := msg.(type) {
	case tea.WindowSizeMsg:
		s.terminal.width = msg.Width
		s.terminal.height = msg.Height
	case refreshDueMsg:
		next = tea.Batch(s.refresh, tea.Tick(s.every, func(time.Time) tea.Msg { return refreshLateMsg(msg) }))
	case refreshLateMsg:
		if int(msg) == s.requests && s.staleReason == "" {
			s.stale("no server has responded yet")
		}
	case refreshedMsg:
		if msg.err != nil {
			s.stale("retrying: " + msg.err.Error())
		} else {
			s.last = msg.overview
			s.staleReason = ""
		}
		next = s.pause()
	case tea.PasteMsg:
		if s.typing {
			s.appendToSearch(msg.Content)
		}
	case tea.KeyPressMsg:
		if s.typing {
			next = s.handleSearchKey(msg)
		} else {
			next = s.handleKey(msg)
		}
	}
	s.view.from = max(0, min(s.view.from, len(s.view.queues(s.last))-s.pageSize()))
	return s, next
}

// handleKey handles a key press in normal mode.
func (s *screen) handleKey(key tea.KeyPressMsg) tea.Cmd {
	r := &s.view
	switch key.String() {
	case "q", "Q", "ctrl+c", "ctrl+d":
		return tea.Quit
	case "esc":
		if r.name == "" {
			return tea.Quit
		}
		r.name = ""
	case "ctrl+z":
		return tea.Suspend
	case "/":
		s.typing = true
	case "s":
		r.sort(1)
	case "S":
		r.sort(-1)
	case "down", "j":
		r.from++
	case "up", "k":
		r.from--
	case "pgdown", "space", "ctrl+f":
		r.from += s.pageSize()
	case "pgup", "ctrl+b":
		r.from -= s.pageSize()
	case "home", "g":
		r.from = 0
	case "end", "G":
		r.from = len(s.last.Queues)
	}
	return nil
}

// handleSearchKey handles a key press while the user types a queue filter.
func (s *screen) handleSearchKey(key tea.KeyPressMsg) tea.Cmd {
	switch key.String() {
	case "ctrl+c":
		return tea.Quit
	case "enter":
		s.typing = false
	case "esc":
		s.typing = false
		s.view.name = ""
	case "backspace":
		if name := []rune(s.view.name); len(name) > 0 {
			s.view.name = string(name[:len(name)-1])
		}
	case "ctrl+u":
		s.view.name = ""
	default:
		s.appendToSearch(key.Text)
	}
	return nil
}

// appendToSearch appends the printable characters of text to the queue filter.
func (s *screen) appendToSearch(text string) {
	for _, r := range text {
		if unicode.IsPrint(r) {
			s.view.name += string(r)
		}
	}
}

// pageSize returns the number of queues that fit on the screen.
func (s *screen) pageSize() int {
	return max(s.terminal.height-len(s.terminal.top(s.last, s.staleReason))-2, 1)
}

func (s *screen) View() tea.View {
	keys := "q quit   / find a queue   s sorted by " + s.view.sorted() + "   arrows scroll"
	switch {
	case s.typing:
		keys = "Queues with: " + s.view.name + "_"
	case s.view.name != "":
		keys = "Queues with: " + s.view.name + "   esc all queues"
	}
	view := tea.NewView(s.terminal.screen(s.last, s.staleReason, s.view, keys))
	view.AltScreen = true
	view.WindowTitle = "rowlock top"
	return view
}
