package exec

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/rowlock/rowlock/input"
	"github.com/rowlock/rowlock/worker"
)

// maxSnoozeText limits how much of the snooze file is read. Every valid duration or date is
// shorter, even with a hold's reason.
const maxSnoozeText = 512

// snoozeRequest is what a program wrote to its snooze file.
type snoozeRequest struct {
	delay    time.Duration // negative if the program did not request a valid delay
	holdsKey bool
	reason   string // of the hold
}

// snoozeFile manages the temporary files to which programs write their snooze time. If a file
// cannot be created, for example on a read-only disk, the program runs without one, and a warning
// is logged once.
type snoozeFile struct {
	config   Config
	warnOnce sync.Once
}

// create creates the file for one attempt, readable only by this user. It returns the path, or ""
// on failure.
func (s *snoozeFile) create() string {
	file, err := os.CreateTemp("", "rowlock-snooze-*")
	if err == nil {
		err = file.Close()
	}
	if err != nil {
		s.warnOnce.Do(func() {
			s.config.Logger.Warn("cannot create ROWLOCK_SNOOZE_FILE; programs cannot set a snooze time", "error", err)
		})
		return ""
	}
	return file.Name()
}

// take reads the program's request and removes the file.
func (s *snoozeFile) take(path string, t *worker.RawTask) snoozeRequest {
	const unspecified = -1
	if path == "" {
		return snoozeRequest{delay: unspecified}
	}
	text, err := readStart(path, maxSnoozeText)
	if removed := os.Remove(path); err == nil && !errors.Is(removed, os.ErrNotExist) {
		err = removed
	}
	request := snoozeRequest{delay: unspecified}
	text, request.reason, request.holdsKey = cutHold(text)
	if err == nil && strings.TrimSpace(text) != "" {
		request.delay, err = parseSnooze(text, time.Now())
	}
	if err != nil {
		request.delay = unspecified
	}
	if err != nil && !errors.Is(err, os.ErrNotExist) { // the program may have removed it
		s.config.Logger.Warn("ignoring the contents of ROWLOCK_SNOOZE_FILE", "task", t.ID, "kind", t.Kind, "error", err)
	}
	return request
}

// cutHold splits a text that starts with the word "hold" into the rest of its first line and the
// other lines. It returns any other text unchanged.
func cutHold(text string) (when, reason string, found bool) {
	line, reason, _ := strings.Cut(input.Trim(text), "\n")
	words := strings.Fields(line)
	if len(words) == 0 || !strings.EqualFold(words[0], "hold") {
		return text, "", false
	}
	return strings.Join(words[1:], " "), strings.TrimSpace(reason), true
}

func readStart(path string, limit int64) (text string, err error) {
	file, err := os.Open(path)
	if err != nil {
		return "", err
	}
	defer func() { err = errors.Join(err, file.Close()) }()
	start, err := io.ReadAll(io.LimitReader(file, limit))
	return string(start), err
}

// parseSnooze parses a number of seconds, a duration or a time. It accepts the value of a
// Retry-After header, with or without the header's name.
func parseSnooze(text string, now time.Time) (time.Duration, error) {
	value := input.Trim(text)
	if name, rest, ok := strings.Cut(value, ":"); ok && strings.EqualFold(strings.TrimSpace(name), "retry-after") {
		value = strings.TrimSpace(rest)
	}
	d, err := input.Duration(value)
	if s, number := strconv.ParseFloat(value, 64); number == nil && s <= maxSnooze.Seconds() {
		d = time.Duration(s * float64(time.Second))
		err = nil
	}
	if err == nil && d >= 0 {
		return min(d, maxSnooze), nil
	}
	at, err := http.ParseTime(value)
	if err != nil {
		at, err = input.Time(value)
	}
	if err != nil {
		return 0, fmt.Errorf("%q is not a valid snooze time: want seconds, a duration such as 90s or 2h, "+
			"or a date such as 2030-01-31T08:00:00Z", value)
	}
	return min(max(at.Sub(now), 0), maxSnooze), nil
}
