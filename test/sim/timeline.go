package sim

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"os"
	"runtime/pprof"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

// hangTimeout is the real time for which fake time may stay the same before a run counts as hung.
const hangTimeout = 2 * time.Minute

// timeline records what happens in a run.
type timeline struct {
	seed    uint64
	began   time.Time
	seconds atomic.Int64 // of fake time

	mu     sync.Mutex   // guards the fields below
	events bytes.Buffer // the faults, the new leaders, and what else the test reports
	log    bytes.Buffer // the events, and the logs of the members and programs
}

// begin starts the clock, and reports the run if the test fails.
func (l *timeline) begin(t *testing.T) {
	l.began = time.Now()
	done := make(chan struct{})
	go func() {
		for ticks := time.Tick(time.Second); ; l.seconds.Add(1) {
			select {
			case <-ticks:
			case <-done:
				return
			}
		}
	}()
	t.Cleanup(func() {
		close(done)
		if t.Failed() {
			t.Log(l.report())
		}
	})
}

func (l *timeline) addf(format string, args ...any) {
	line := fmt.Sprintf("%9.3f s  %s\n", time.Since(l.began).Seconds(), fmt.Sprintf(format, args...))
	l.mu.Lock()
	defer l.mu.Unlock()
	l.events.WriteString(line)
	l.log.WriteString(line)
}

// processLog adds the log of a process to a timeline, until the process is killed.
type processLog struct {
	*timeline
	alive context.Context
}

func (l processLog) Write(line []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.alive.Err() != nil {
		return len(line), nil
	}
	timed := fmt.Sprintf("%9.3f s      %s", time.Since(l.began).Seconds(), line)
	l.log.WriteString(timed)
	if strings.Contains(timed, " msg=leading ") {
		l.events.WriteString(timed)
	}
	return len(line), nil
}

func (l *timeline) logger(alive context.Context, process string) *slog.Logger {
	return slog.New(slog.NewTextHandler(processLog{l, alive}, &slog.HandlerOptions{ReplaceAttr: func(_ []string, a slog.Attr) slog.Attr {
		if a.Key == slog.TimeKey {
			return slog.String("process", process)
		}
		return a
	}}))
}

// report returns the seed and the events, and saves the logs in a file.
func (l *timeline) report() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	text := fmt.Sprintf("timeline of seed %d:\n%s", l.seed, &l.events)
	file, err := os.CreateTemp("", fmt.Sprintf("rowlock-sim-%d-*.log", l.seed))
	if err == nil {
		defer file.Close()
		_, err = file.Write(l.log.Bytes())
	}
	if err != nil {
		return fmt.Sprintf("%scannot save the logs: %v", text, err)
	}
	return text + "The logs are in " + file.Name()
}

// watchForHang panics if fake time does not advance for hangTimeout. It must be called outside the bubble.
func (l *timeline) watchForHang(test string) (stop func()) {
	done := make(chan struct{})
	go func() {
		// Counting checks excludes the time for which this process does not run.
		for last, unchanged := int64(0), time.Duration(0); unchanged < hangTimeout; unchanged += time.Second {
			select {
			case <-done:
				return
			case <-time.After(time.Second):
			}
			if now := l.seconds.Load(); now != last {
				last, unchanged = now, 0
			}
		}
		blockers := l.dumpGoroutines()
		panic(fmt.Sprintf("%s: fake time has stopped at %d s, waiting for:\n\n%s\n%s", test, l.seconds.Load(), blockers, l.report()))
	}()
	return func() { close(done) }
}

// dumpGoroutines adds all stacks to the log, and returns those of the goroutines that keep fake time from advancing.
func (l *timeline) dumpGoroutines() (blockers string) {
	var stacks strings.Builder
	_ = pprof.Lookup("goroutine").WriteTo(&stacks, 2) // a Builder does not fail
	l.mu.Lock()
	defer l.mu.Unlock()
	l.log.WriteString(stacks.String())
	for stack := range strings.SplitAfterSeq(stacks.String(), "\n\n") {
		if header, _, _ := strings.Cut(stack, "\n"); strings.Contains(header, "synctest bubble") && !strings.Contains(header, "(durable)") {
			blockers += stack
		}
	}
	return blockers
}
