package client

import (
	"context"
	"errors"
	"log/slog"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// timeToFailover returns how long a call waits for a server that responds only to probes. The first probe takes delay, and each later one
// takes grow times as long. It returns 0 if the call is not abandoned within a minute.
func timeToFailover(t *testing.T, delay time.Duration, grow int) time.Duration {
	return timeToAbandon(t, false, delay, grow)
}

// timeToAbandon is like timeToFailover, for a call that may be urgent.
func timeToAbandon(t *testing.T, urgent bool, delay time.Duration, grow int) (passed time.Duration) {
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
		p := l.newCall(ctx)
		p.urgent = urgent
		p.begin()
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

func TestUrgentCallsLeaveSilentServersSooner(t *testing.T) {
	if d := timeToAbandon(t, true, time.Hour, 1); d == 0 || d > 3*measureInterval {
		t.Errorf("a silent server was given up after %v, want at most %v", d, 3*measureInterval)
	}
	if d := timeToAbandon(t, true, urgentProbeTimeout*3/4, 1); d != 0 {
		t.Errorf("a distant server was given up after %v", d)
	}
}

// TestUrgentCallLeavesOtherCallsWaiting also checks that the next write waits for a server whose probe was only late.
func TestUrgentCallLeavesOtherCallsWaiting(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := &livenessMonitor{check: func(context.Context) error { time.Sleep(900 * time.Millisecond); return nil }}
		stream := l.wait(t.Context())
		for _, wantAbandoned := range []bool{true, false} {
			write := l.newCall(t.Context())
			write.urgent = true
			write.begin()
			time.Sleep(5 * time.Second)
			if abandoned := write.ctx.Err() != nil; abandoned != wantAbandoned || stream.ctx.Err() != nil {
				t.Errorf("got abandoned %t and a stream with %v, want %t and nil", abandoned, stream.ctx.Err(), wantAbandoned)
			}
			write.end()
		}
		stream.end()
		time.Sleep(maxProbeTimeout) // let a running probe finish; the time is simulated
	})
}

func TestIdleStreamIsProbedRarely(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var probes atomic.Int32
		l := &livenessMonitor{check: func(context.Context) error { probes.Add(1); return nil }}
		defer l.wait(t.Context()).end()
		time.Sleep(time.Minute)
		if got := probes.Load(); got == 0 || got > 80 {
			t.Errorf("got %d probes in a minute, want 1 to 80", got)
		}
	})
}

func TestClientStaysAtAMemberThatKnowsTheNewLeader(t *testing.T) {
	p, err := newPool(Config{Addrs: []string{"127.0.0.1:1", "127.0.0.1:2"}, Logger: slog.New(slog.DiscardHandler)}, nil) // never connects
	if err != nil {
		t.Fatal(err)
	}
	defer p.close()
	first := p.current.Load()
	for _, retry := range []string{"here", ""} {
		s, _ := status.New(codes.Unavailable, "").WithDetails(
			&errdetails.ErrorInfo{Reason: "unknown_outcome", Metadata: map[string]string{metadataRetry: retry}})
		p.failed(first, fromError(s.Err()))
		if stayed := p.current.Load() == first; stayed != (retry == "here") {
			t.Errorf("retry %q: got stayed %t", retry, stayed)
		}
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
