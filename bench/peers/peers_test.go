package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"
)

// programs are as the flag of the command.
var programs = flag.String("programs", "../../bin:../../bin/peers", "directories of the servers' programs, separated by colons")

// TestPeers starts each peer, and holds it to what it is compared for: what it acknowledged was written to the disk, and runs
// once. It needs the peers' programs.
func TestPeers(t *testing.T) {
	t.Parallel()
	for _, p := range peers() {
		t.Run(p.name, func(t *testing.T) {
			h, err := newHost(config{programs: *programs, port: 27000})
			if err != nil {
				t.Fatal(err)
			}
			defer func() {
				ran, err := h.processes()
				if err != nil {
					t.Error(err)
				}
				if err := h.close(); err != nil {
					t.Error(err)
				}
				for _, process := range ran {
					awaitExit(t, process)
				}
				if _, err := os.Stat(h.dir); !os.IsNotExist(err) {
					t.Errorf("its data is still there: %v", err)
				}
			}()
			s, err := p.start(t.Context(), h)
			skipIfMissing(t, err)
			if err != nil {
				t.Fatal(err)
			}
			defer s.close()
			t.Log("it serves")
			syncs, err := countSyncs(t.Context(), h, s)
			skipIfMissing(t, err)
			if err != nil {
				t.Fatal(err)
			}
			t.Logf("%s: %.1f disk writes for each acknowledged task", s.version(), syncs)
			if p.members == 0 {
				return
			}
			whole(t, s, "whole", newLedger(), s.produce, 100)
			whole(t, s, "own", newLargeLedger(), s.(connector).connect, 5)
			if p.http {
				whole(t, s, "http", newLedger(), s.(httpConnector).connectHTTP, 5)
			}
			if p.members == 1 {
				jobs, err := plan("connections,payloads,http," + strings.Fields(p.name)[0])
				if err != nil {
					t.Fatal(err)
				}
				measureBriefly(t, jobs[0], s)
			}
		})
	}
}

// awaitExit waits until a process is gone or a zombie. The host can wait only for its own children, so a grandchild that it has killed
// may still be exiting.
func awaitExit(t *testing.T, process int) {
	t.Helper()
	poll, deadline := time.Tick(10*time.Millisecond), time.After(30*time.Second)
	for {
		text, _ := os.ReadFile(fmt.Sprintf("/proc/%d/stat", process))
		if len(text) == 0 || strings.Contains(string(text), ") Z ") {
			return
		}
		select {
		case <-poll:
		case <-deadline:
			t.Errorf("this process is still there: %s", text)
			return
		}
	}
}

// skipIfMissing skips a test whose program is not installed, except in CI.
func skipIfMissing(t *testing.T, err error) {
	t.Helper()
	if _, missing := errors.AsType[*missingError](err); missing && os.Getenv("ROWLOCK_TEST_STRICT") == "" {
		t.Skip(err)
	}
}

// whole enqueues in all ways while workers run, and wants each task to run once.
func whole(t *testing.T, s system, queue string, l *ledger, open opener, each int) {
	t.Helper()
	if err := s.declare(t.Context(), queue); err != nil {
		t.Fatal(err)
	}
	err := during(t.Context(), s, queue, l, func(ctx context.Context) error {
		group, calls := errgroup.WithContext(ctx)
		for range 4 {
			group.Go(func() error {
				p, err := open(calls, queue)
				if err != nil {
					return err
				}
				defer p.close()
				for range each {
					if err := send(calls, p, l, 1); err != nil {
						return err
					}
				}
				if err := send(calls, p, l, each); err != nil && !errors.Is(err, errNoBatches) {
					return err
				}
				return nil
			})
		}
		if err := group.Wait(); err != nil {
			return err
		}
		return arrived(ctx, l)
	})
	if err != nil {
		t.Fatal(err)
	}
	if err := l.check(); err != nil {
		t.Fatal(err)
	}
	if l.acked.Load() < uint64(4*each) {
		t.Fatalf("only %d tasks were acknowledged", l.acked.Load())
	}
}

// careless is a system that forgets one task and runs another twice.
type careless struct {
	floor
	tasks chan string
}

func (s careless) version() string                                   { return "" }
func (s careless) close()                                            {}
func (s careless) produce(context.Context, string) (producer, error) { return carelessProducer(s), nil }

func (s careless) work(ctx context.Context, _ string, handle func(string)) error {
	for {
		select {
		case task := <-s.tasks:
			handle(task)
		case <-ctx.Done():
			return nil
		}
	}
}

type carelessProducer careless

func (p carelessProducer) one(_ context.Context, payload string) error {
	switch strings.TrimLeft(payload[:numberBytes], "0") {
	case "7":
	case "8":
		p.tasks <- payload
		fallthrough
	default:
		p.tasks <- payload
	}
	return nil
}

func (carelessProducer) many(context.Context, []string) error { return errNoBatches }
func (carelessProducer) close()                               {}

// TestLostAndDoubled shows that a comparison fails if tasks are lost or run twice.
func TestLostAndDoubled(t *testing.T) {
	s := careless{tasks: make(chan string, 100)}
	l := newLedger()
	err := during(t.Context(), s, "", l, func(ctx context.Context) error {
		for range 20 {
			if err := send(ctx, carelessProducer(s), l, 1); err != nil {
				return err
			}
		}
		ctx, cancel := context.WithTimeout(ctx, time.Second)
		defer cancel()
		return arrived(ctx, l)
	})
	if err == nil || !strings.Contains(err.Error(), "20 were acknowledged, and 19 ran") {
		t.Errorf("a lost task: %v", err)
	}
	if err := l.check(); err == nil || !strings.Contains(err.Error(), "1 tasks ran twice") {
		t.Errorf("a task that ran twice: %v", err)
	}
}

// TestResults reads what a comparison says of figures that are known.
func TestResults(t *testing.T) {
	ours := row{peer: peer{name: "Rowlock", members: 1}, rounds: []figures{
		{enqueueOne: 1000, drained: 300_000, pickupP50: 2}, {enqueueOne: 1200, drained: 100_000, pickupP50: 1}, {enqueueOne: 1100, drained: 200_000, pickupP50: 3},
	}}
	other := row{peer: peer{name: "Other", members: 1}, rounds: []figures{{enqueueOne: 2000, pickupP50: 1}, {enqueueOne: 2400, pickupP50: 4}, {enqueueOne: 2200, pickupP50: 4}}}
	const rtt = 10 * time.Millisecond
	ours.rounds, other.rounds = append(ours.rounds, figures{tlsConnections: 30_000}), append(other.rounds, figures{tlsConnections: 15_000})
	far := row{peer: peer{name: "Rowlock, 3 members", members: 3}, rounds: []figures{
		{roundTrip.at(rtt): 10.1, pickupP50.at(rtt): 13.1, pickupTrips.at(rtt): 1.3},
	}}
	gone := row{peer: peer{name: "Gone", members: 1}, absent: &missingError{"gone", "install it"}}
	r := &results{rounds: 3, rows: []row{ours, other, far, gone}}
	text := r.markdown()
	for _, want := range []string{
		"| one server | enqueue, 1 caller | drain | pick-up at 100/s, p50 |",
		"| Rowlock | 1.1k/s | **200k/s** | **2.00 ms** |",
		"| Other | **2.2k/s** | – | 4.00 ms |",
		"| Rowlock : best of the others | 0.5 | – | 0.5 |",
		"**Another system leads** in: enqueue, 1 caller.",
		"| one server, enqueue only | TLS, 64 connections |\n|---|---:|\n| Rowlock | **30k/s** |\n| Other | 15k/s |",
		"| 10 ms between members | measured round trip | pick-up at 100/s, p50 | in round trips |",
		"| Rowlock, 3 members | 10.1 ms | **13.1 ms** | 1.30 |",
		"| Gone | not measured | | gone isn't installed: install it |",
	} {
		if !strings.Contains(text, want) {
			t.Errorf("%q isn't in\n%s", want, text)
		}
	}
	if chart := r.chart(light); !strings.Contains(chart, "200k/s") || !strings.Contains(chart, "13.1 ms") ||
		strings.Contains(chart, "Gone") {
		t.Errorf("the chart is\n%s", chart)
	}
}
