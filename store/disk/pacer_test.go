package disk

import (
	"bytes"
	"context"
	"errors"
	"io"
	"testing"
	"testing/iotest"
	"testing/synctest"
	"time"
)

// shareOf returns the busy function of a log that is being written for the given percentage of the time.
func shareOf(percent int64) func(time.Time) time.Duration {
	begin := time.Now()
	return func(now time.Time) time.Duration { return now.Sub(begin) * time.Duration(percent) / 100 }
}

// copied returns how long p takes to admit the given number of bytes in steps, on the fake clock of synctest.
func copied(t *testing.T, p *Pacer, bytes int) time.Duration {
	t.Helper()
	start := time.Now()
	for range bytes / paceStep {
		if err := p.Wait(t.Context(), paceStep); err != nil {
			t.Fatal(err)
		}
	}
	return time.Since(start)
}

// TestPacerRateDependsOnLogActivity checks that a busier log slows a copy more, but never below the rate, and that an idle log does not
// slow it.
func TestPacerRateDependsOnLogActivity(t *testing.T) {
	const rate, size = MinBackupRate, 64 << 20
	for _, c := range []struct {
		busy        int64
		least, most time.Duration
	}{
		{busy: 100, least: 63 * time.Second, most: 64 * time.Second},
		{busy: 50, least: 31 * time.Second, most: 33 * time.Second},
		{busy: 10, least: 6 * time.Second, most: 8 * time.Second},
		{busy: 1, least: 0, most: time.Second}, // the log counts as busy until it has been sampled
		{busy: 0, least: 0, most: time.Second},
	} {
		synctest.Test(t, func(t *testing.T) {
			p := &Pacer{rate: rate, busy: shareOf(c.busy), now: time.Now}
			took := copied(t, p, size)
			if took < c.least || took > c.most {
				t.Errorf("log written for %d%% of the time: 64 MiB at 1 MiB/s took %s, want %s to %s", c.busy, took, c.least, c.most)
			}
			if p.Waited() != took {
				t.Errorf("Waited() = %s, want %s", p.Waited(), took)
			}
		})
	}
}

// TestPacerAdaptsToLoad checks that throttling starts as soon as the log gets busy, and ends gradually when it is idle.
func TestPacerAdaptsToLoad(t *testing.T) {
	var written time.Duration
	now := time.Now()
	p := &Pacer{rate: MinBackupRate, busy: func(time.Time) time.Duration { return written }, now: func() time.Time { return now }}
	// held advances the clock by span, of which busy is spent writing the log, and reports whether the second of two steps is delayed.
	held := func(span, busy time.Duration) bool {
		now, written = now.Add(span), written+busy
		p.admit(paceStep, time.Hour)
		return p.admit(paceStep, time.Hour) > 0
	}
	if !held(0, 0) {
		t.Error("not delayed before the first sample")
	}
	for range 10 {
		held(sampleInterval, 0)
	}
	if held(sampleInterval, 0) {
		t.Error("delayed although the log is idle")
	}
	if !held(sampleInterval, sampleInterval) {
		t.Error("not delayed after the log became busy")
	}
	if !held(sampleInterval, 0) {
		t.Error("not delayed after one idle interval")
	}
	for range 10 {
		held(sampleInterval, 0)
	}
	if held(sampleInterval, 0) {
		t.Error("delayed although the log is idle again")
	}
	if !held(2*maxSampleAge, 0) {
		t.Error("not delayed although the last sample is stale")
	}
	// A caller that wakes up late can make up for at most maxCatchUp.
	held(sampleInterval, 0)
	behind := now.Sub(p.paidUntil)
	now = now.Add(time.Hour)
	p.admit(0, time.Hour)
	if got := now.Sub(p.paidUntil); got != maxCatchUp || behind > maxCatchUp {
		t.Errorf("catch-up time is %s (earlier %s), want %s", got, behind, maxCatchUp)
	}
}

// TestPacerIsSharedFairly checks that two copies each get half of the rate.
func TestPacerIsSharedFairly(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := NewPacer(MinBackupRate, nil)
		start, took := time.Now(), make(chan time.Duration, 2)
		for range 2 {
			go func() {
				for range (8 << 20) / paceStep {
					_ = p.Wait(t.Context(), paceStep) // the context outlives the loop
				}
				took <- time.Since(start)
			}()
		}
		for range 2 {
			if d := <-took; d < 14*time.Second || d > 16*time.Second {
				t.Errorf("one of two copies of 8 MiB at 1 MiB/s together took %s", d)
			}
		}
	})
}

// TestPacerStopsWithContext checks that Wait returns the context's error, whether or not it is throttling.
func TestPacerStopsWithContext(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		r := Paced(ctx, iotest.ErrReader(errors.New("read")), NewPacer(1, nil))
		if _, err := r.Read(make([]byte, 1<<20)); errors.Is(err, context.DeadlineExceeded) {
			t.Error("the first read was delayed")
		}
		if _, err := r.Read(make([]byte, 1<<20)); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("read after the deadline: got %v, want context.DeadlineExceeded", err)
		}
		var none *Pacer
		for _, p := range []*Pacer{none, NewPacer(0, nil)} {
			if took := copied(t, p, 1<<30); took != 0 {
				t.Errorf("without a rate: %s", took)
			}
			if err := p.Wait(ctx, 1); !errors.Is(err, context.DeadlineExceeded) {
				t.Errorf("without a rate, after the deadline: got %v, want context.DeadlineExceeded", err)
			}
		}
	})
}

// TestPacedDataIsUnchanged copies data through Paced and PacedTo.
func TestPacedDataIsUnchanged(t *testing.T) {
	want := bytes.Repeat([]byte("0123456789"), 100_000)
	got, err := io.ReadAll(Paced(t.Context(), bytes.NewReader(want), NewPacer(1<<40, nil)))
	if err != nil {
		t.Fatal(err)
	}
	if !bytes.Equal(got, want) {
		t.Errorf("read %d bytes, want %d with the same content", len(got), len(want))
	}
	var out bytes.Buffer
	n, err := io.Copy(PacedTo(t.Context(), &out, NewPacer(1<<40, nil), 8), bytes.NewReader(want))
	if err != nil {
		t.Fatal(err)
	}
	if n != int64(len(want)) || !bytes.Equal(out.Bytes(), want) {
		t.Errorf("wrote %d bytes, want %d with the same content", n, len(want))
	}
}

func TestWaitAtMostLeavesNoDebt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p, start := NewPacer(MinBackupRate, nil), time.Now()
		for range 1000 {
			if err := p.WaitAtMost(t.Context(), paceStep, time.Millisecond); err != nil {
				t.Fatal(err)
			}
		}
		if took := time.Since(start); took > time.Second || took < 900*time.Millisecond {
			t.Errorf("1000 waits of at most 1 ms took %s", took)
		}
		if took := copied(t, p, MinBackupRate); took > 1200*time.Millisecond {
			t.Errorf("afterwards, one second of copying took %s", took)
		}
	})
}
