package process

import (
	"bytes"
	"context"
	"fmt"
	"strings"
	"sync"
)

// maxLog is the size at which a Log discards all but the last maxLog/2 bytes.
const maxLog = 1 << 20

// Log collects the output of a process. It is safe for concurrent use.
type Log struct {
	mu      sync.Mutex // guards the fields below
	text    []byte
	changed chan struct{} // closed and replaced at every write
}

// NewLog returns an empty Log.
func NewLog() *Log { return &Log{changed: make(chan struct{})} }

// Write appends to the log. It never fails.
func (l *Log) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.text = append(l.text, p...)
	if len(l.text) > maxLog {
		l.text = bytes.Clone(l.text[len(l.text)-maxLog/2:])
	}
	close(l.changed)
	l.changed = make(chan struct{})
	return len(p), nil
}

// String returns the output so far.
func (l *Log) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return string(l.text)
}

// await waits for the first complete line that satisfies match.
func (l *Log) await(ctx context.Context, exited <-chan struct{}, match func(line string) bool) (string, error) {
	for ended := false; ; {
		l.mu.Lock()
		text, changed := string(l.text), l.changed
		l.mu.Unlock()
		for line := range strings.Lines(text) {
			if strings.HasSuffix(line, "\n") && match(line) {
				return strings.TrimSuffix(line, "\n"), nil
			}
		}
		if ended {
			return "", fmt.Errorf("the process ended:\n%s", l)
		}
		select {
		case <-changed:
		case <-exited:
			ended = true // scan once more for its last lines
		case <-ctx.Done():
			return "", fmt.Errorf("%w; its output so far:\n%s", context.Cause(ctx), l)
		}
	}
}
