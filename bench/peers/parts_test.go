package main

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// TestPeersWorkWithTLSAndDelay starts the peers with TLS and with a delay between members, and runs their measurements briefly.
func TestPeersWorkWithTLSAndDelay(t *testing.T) {
	t.Parallel()
	jobs, err := plan("tls,rtt")
	if err != nil {
		t.Fatal(err)
	}
	for i, j := range jobs {
		if j.setup.rtt > 0 && j.setup.rtt != roundTrips[len(roundTrips)-1] {
			continue
		}
		t.Run(j.String(), func(t *testing.T) {
			t.Parallel()
			h, err := newHost(config{programs: *programs, port: 27100 + 50*i})
			if err != nil {
				t.Fatal(err)
			}
			defer func() {
				if err := h.close(); err != nil {
					t.Error(err)
				}
			}()
			s, err := j.start(t.Context(), h)
			skipIfMissing(t, err)
			if err != nil {
				t.Fatal(err)
			}
			defer s.close()
			measureBriefly(t, j, s)
			if j.setup.secure {
				checkRequiresSecret(t, h, s)
			} else {
				checkReplicatesThroughProxies(t, h, s)
			}
		})
	}
}

func measureBriefly(t *testing.T, j job, s system) {
	t.Helper()
	f, err := j.measure(t.Context(), s, 20*time.Millisecond)
	if err != nil || len(f) < len(j.parts) {
		t.Fatalf("%d figures: %v", len(f), err)
	}
	for c, v := range f {
		if !(v > 0) {
			t.Errorf("%s: got %v, want a positive value", c.short, v)
		}
	}
}

func checkRequiresSecret(t *testing.T, h *host, s system) {
	t.Helper()
	h.credentials.secret += "x"
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()
	if producers, err := openProducers(ctx, s.(connector).connect, "shared", newLedger(), 1); err == nil || ctx.Err() != nil {
		closeProducers(producers)
		t.Errorf("a wrong secret was not rejected: %v", err)
	}
}

func checkReplicatesThroughProxies(t *testing.T, h *host, s system) {
	t.Helper()
	forwarded := func() (total int64) {
		for _, p := range h.proxies {
			total += p.Forwarded()
		}
		return total
	}
	before, l := forwarded(), newLargeLedger()
	if _, err := enqueue(t.Context(), s, s.produce, "many", l, manyCallers, 1, time.Millisecond); err != nil {
		t.Fatal(err)
	}
	if got, want := forwarded()-before, int64(l.acked.Load())*largeBytes; got < want {
		t.Errorf("%d bytes were acknowledged, but only %d passed through the proxies", want, got)
	}
}

func TestPlanSelectsPeersAndParts(t *testing.T) {
	for only, want := range map[string]string{
		"http":                             "[Rowlock (plain): http]",
		"Redis":                            "[asynq + Redis (plain): base connections payloads asynq + Redis (TLS): tls]",
		"nats, rtt":                        "[NATS, 3 members (2 ms between members): rtt NATS, 3 members (10 ms between members): rtt]",
		"rowlock,empty,single,connections": "[Rowlock (plain): connections empty hashicorp/raft server (plain): connections]",
		"beanstalkd,tls":                   "selects nothing",
		"rowlock,payloadz":                 `"payloadz" is neither`,
	} {
		jobs, err := plan(only)
		var words []string
		for _, j := range jobs {
			words = append(words, j.String()+":")
			for _, p := range j.parts {
				words = append(words, p.name)
			}
		}
		if got := fmt.Sprint(words, err); !strings.Contains(got, want) {
			t.Errorf("-only %s: got %s, want %s", only, got, want)
		}
	}
}

func TestRetryOnceSkipsLostAndCorruptedTasks(t *testing.T) {
	for failure, want := range map[error]int{nil: 1, errLost: 1, errCorrupted: 1, errors.New("no leader"): 2} {
		runs := 0
		if err := retryOnce(t.Context(), job{}, func() error { runs++; return failure }); !errors.Is(err, failure) || runs != want {
			t.Errorf("%v: %d runs, want %d; it returned %v", failure, runs, want, err)
		}
	}
}

func TestRateOutlastsAStall(t *testing.T) {
	var count atomic.Uint64
	count.Store(1)
	samples := 0
	perSecond, err := rate(t.Context(), samplePause, &count, func() bool {
		if samples++; samples == 5 {
			count.Add(1)
		}
		return false
	})
	if err != nil || perSecond <= 0 {
		t.Errorf("got %g, %v; want a positive rate", perSecond, err)
	}
}

// A system that responds faster than the delay allows must fail the run.
func TestBypassedDelayFailsTheRun(t *testing.T) {
	s := instant{faulty{tasks: make(chan string, 1000)}}
	err := measureDelayed(10*time.Millisecond)(t.Context(), s, 50*time.Millisecond, figures{})
	if err == nil || !strings.Contains(err.Error(), "does not pass through the delay") {
		t.Errorf("got %v, want an error about the bypassed delay", err)
	}
}

func TestOneStallDoesNotDecideThePickupP99(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, f := stalling{instant{faulty{tasks: make(chan string, 1000)}}}, figures{}
		if err := measurePickup(t.Context(), s, defaultServerTime, f); err != nil {
			t.Fatal(err)
		}
		if got, ok := f[pickupP99]; !ok || got != 0 {
			t.Errorf("got a p99 of %v ms (measured: %v), want 0", got, ok)
		}
	})
}

// stalling is a system whose worker pauses once, for the time of 20 tasks.
type stalling struct{ instant }

func (s stalling) work(ctx context.Context, queue string, handle func(string)) error {
	handled := 0
	return s.instant.work(ctx, queue, func(task string) {
		if handled++; handled == 2*pickupWarmUp {
			time.Sleep(20 * time.Second / pickupRate)
		}
		handle(task)
	})
}

// instant is a system that acknowledges immediately, and delivers only the tasks of the pick-up measurement.
type instant struct{ faulty }

func (s instant) produce(_ context.Context, queue string) (producer, error) {
	return instantProducer{faultyProducer(s.faulty), queue == "pickup"}, nil
}

type instantProducer struct {
	faultyProducer
	delivers bool
}

func (p instantProducer) one(_ context.Context, payload string) error {
	if p.delivers {
		p.tasks <- payload
	}
	return nil
}
