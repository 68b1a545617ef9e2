package client

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"
)

// timeToFailover returns how long a call waits for a server that responds only to probes. The first probe takes delay, and each later one
// takes grow times as long. It returns 0 if the call is not abandoned within a minute.
func timeToFailover(t *testing.T, delay time.Duration, grow int) (passed time.Duration) {
	synctest.Test(t, func(t *testing.T) {
		l := &livenessMonitor{}
		l.check = func(ctx context.Context) error {
			timer := time.NewTimer(delay)
			defer timer.Stop()
			select {
			case <-timer.C:
				delay *= time.Duration(grow)
				return nil
			case <-ctx.Done():
				return ctx.Err()
			}
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		begin := time.Now()
		p := l.wait(ctx)
		<-p.ctx.Done()
		if errors.Is(context.Cause(p.ctx), ErrUnavailable) {
			passed = time.Since(begin)
		}
		p.end()
		time.Sleep(maxProbeTimeout) // let a running probe finish; the time is simulated
	})
	return passed
}

// TestLivenessAbandonsOnlySilentServers checks that a silent server is abandoned quickly, and that a server that responds to probes, even
// slowly, is not.
func TestLivenessAbandonsOnlySilentServers(t *testing.T) {
	if d := timeToFailover(t, time.Hour, 1); d == 0 || d > suspectAfter+minProbeTimeout+measureInterval {
		t.Errorf("a silent server was given up after %v", d)
	}
	if d := timeToFailover(t, 0, 1); d != 0 {
		t.Errorf("an idle server was given up after %v", d)
	}
	if d := timeToFailover(t, 3*minProbeTimeout/4, 1); d != 0 {
		t.Errorf("a slow server was given up after %v", d)
	}
	if d := timeToFailover(t, minProbeTimeout/2, 2); d != 0 && d < 4*minProbeTimeout {
		t.Errorf("a server that gets slower was given up after %v", d)
	}
}

// TestAbandonedStreamIsNotMonitored checks that an idle client sends no probes for a stream that its caller cancelled without reading it to
// the end.
func TestAbandonedStreamIsNotMonitored(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		asked := 0
		l := &livenessMonitor{check: func(context.Context) error { asked++; return nil }}
		ctx, cancel := context.WithCancel(t.Context())
		l.wait(ctx)
		cancel()
		time.Sleep(time.Minute)
		l.mu.Lock()
		defer l.mu.Unlock()
		if len(l.waiting) != 0 || asked != 0 {
			t.Errorf("got %d pending calls and %d probes, want none", len(l.waiting), asked)
		}
	})
}
