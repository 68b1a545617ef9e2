package top

import (
	"bytes"
	"context"
	"errors"
	"io"
	"regexp"
	"strings"
	"testing"
	"time"

	tea "charm.land/bubbletea/v2"
)

// press sends key presses to the screen. It returns the screen's content and whether the last key quits.
func press(t *testing.T, s *screen, keys ...tea.KeyPressMsg) (text string, quits bool) {
	t.Helper()
	for _, key := range keys {
		_, next := s.Update(key)
		quits = next != nil && next() == tea.Quit()
	}
	return s.View().Content, quits
}

// letters returns the key presses that type text.
func letters(text string) (keys []tea.KeyPressMsg) {
	for _, r := range text {
		keys = append(keys, tea.KeyPressMsg{Code: r, Text: string(r)})
	}
	return keys
}

var (
	escape = tea.KeyPressMsg{Code: tea.KeyEscape}
	enter  = tea.KeyPressMsg{Code: tea.KeyEnter}
)

func newScreen(height int) *screen {
	s := &screen{last: busy(), every: time.Hour, load: func() (*overview, error) { return busy(), nil }}
	s.Update(tea.WindowSizeMsg{Width: 100, Height: height})
	return s
}

// first returns the name of the queue in the table's first row.
func first(t *testing.T, text string) string {
	t.Helper()
	found := regexp.MustCompile(`\nQUEUE [^\n]*\n(\S+)`).FindStringSubmatch(text)
	if found == nil {
		t.Fatalf("no queue in\n%s", text)
	}
	return found[1]
}

func TestKeysSortFilterAndQuit(t *testing.T) {
	s := newScreen(30)
	for _, step := range []struct{ key, first, says string }{
		{"", "reports-of-a-tenant-with-quite-a-", "sorted by waiting"},
		{"s", "slow", "sorted by oldest"},
		{"s", "mail", "sorted by running"},
		{"SSS", "mail", "sorted by name"},
		{"s", "reports-of-a-tenant-with-quite-a-", "sorted by waiting"},
		{"/SLq", "", "No queues match."}, // q does not quit during a search.
	} {
		text, quits := press(t, s, letters(step.key)...)
		if step.first != "" && first(t, text) != step.first || !strings.Contains(text, step.says) || quits {
			t.Errorf("after %q, quits %t:\n%s", step.key, quits, text)
		}
	}
	if text, quits := press(t, s, tea.KeyPressMsg{Code: tea.KeyBackspace}, enter); first(t, text) != "slow" || strings.Contains(text, "mail") || quits {
		t.Errorf("search for \"SL\": want only the queue slow, got\n%s", text)
	}
	if text, quits := press(t, s, escape); !strings.Contains(text, "mail") || quits {
		t.Errorf("after Esc: want all queues, got\n%s", text)
	}
	for _, key := range []tea.KeyPressMsg{escape, letters("q")[0], {Code: 'c', Mod: tea.ModCtrl}} {
		if _, quits := press(t, s, key); !quits {
			t.Errorf("%s doesn't quit", key)
		}
	}
}

// TestScrollStopsAtLastQueue checks that a short terminal can scroll to the last queue, but not past it.
func TestScrollStopsAtLastQueue(t *testing.T) {
	s := newScreen(11) // One queue is visible.
	down, up := tea.KeyPressMsg{Code: tea.KeyDown}, tea.KeyPressMsg{Code: tea.KeyUp}
	for _, step := range []struct {
		key   tea.KeyPressMsg
		first string
	}{{down, "slow"}, {down, "mail"}, {down, "mail"}, {up, "slow"}, {tea.KeyPressMsg{Code: tea.KeyEnd}, "mail"}, {tea.KeyPressMsg{Code: tea.KeyPgUp}, "slow"}} {
		if text, _ := press(t, s, step.key); first(t, text) != step.first {
			t.Errorf("after %s, %s isn't the first in\n%s", step.key, step.first, text)
		}
	}
	s.Update(tea.WindowSizeMsg{Width: 100, Height: 30})
	if text := s.View().Content; !strings.Contains(text, "reports-") {
		t.Errorf("taller terminal: want all queues, got\n%s", text)
	}
}

// TestOutageKeepsLastOverview checks that a failed refresh keeps the previous data and shows the reason, until a refresh succeeds.
func TestOutageKeepsLastOverview(t *testing.T) {
	s := newScreen(30)
	_, next := s.Update(refreshedMsg{err: errors.New("no server answers")})
	if text := s.View().Content; !strings.Contains(text, "Not updated since 08:00:00; retrying: no server answers") || !strings.Contains(text, "mail") {
		t.Errorf("unexpected screen:\n%s", text)
	}
	if next == nil {
		t.Fatal("no retry was scheduled")
	}
	s.Update(s.refresh())
	if text := s.View().Content; strings.Contains(text, "Not updated") {
		t.Errorf("unexpected screen:\n%s", text)
	}
	s.Update(refreshLateMsg(s.requests - 1)) // This refresh has already completed.
	if text := s.View().Content; strings.Contains(text, "Not updated") {
		t.Errorf("unexpected screen:\n%s", text)
	}
	s.Update(refreshLateMsg(s.requests))
	if text := s.View().Content; !strings.Contains(text, "Not updated since 08:00:00; no server has responded yet") {
		t.Errorf("unexpected screen:\n%s", text)
	}
}

// TestShowExits checks that show returns when the user quits, when ctx is cancelled, and when the first load fails.
func TestShowExits(t *testing.T) {
	load := func(context.Context) (*overview, error) { return busy(), nil }
	in, keys := io.Pipe()
	go func() { _, _ = io.WriteString(keys, "q") }()
	var out bytes.Buffer
	if err := show(t.Context(), in, &out, terminal{width: 100, height: 30}, time.Hour, load); err != nil {
		t.Error(err)
	}
	ctx, end := context.WithCancel(t.Context())
	end()
	if err := show(ctx, in, &out, terminal{}, time.Hour, load); err != nil {
		t.Errorf("cancelled context: got %v, want no error", err)
	}
	refused := errors.New("refused")
	err := show(t.Context(), in, &out, terminal{}, time.Hour, func(context.Context) (*overview, error) { return nil, refused })
	if !errors.Is(err, refused) {
		t.Errorf("got %v, want the error of the first load", err)
	}
}
