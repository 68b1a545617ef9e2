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

// programs corresponds to the command's -programs flag.
var programs = flag.String("programs", "../../bin:../../bin/peers", "directories of the servers' programs, separated by colons")

func TestMain(m *testing.M) {
	if isEmptyServer() {
		main()
	}
	m.Run()
}

// TestPeersSyncAndRunTasksOnce starts each peer, and checks that acknowledged tasks are synced to disk and run exactly once. It needs the
// peers' programs.
func TestPeersSyncAndRunTasksOnce(t *testing.T) {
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
					t.Errorf("the data directory was not removed: %v", err)
				}
			}()
			s, err := p.start(t.Context(), h)
			skipIfMissing(t, err)
			if err != nil {
				t.Fatal(err)
			}
			defer s.close()
			syncs, err := countSyncs(t.Context(), h, s)
			skipIfMissing(t, err)
			if err != nil {
				t.Fatal(err)
			}
			t.Logf("%s: %.1f sync calls per acknowledged task", s.version(), syncs)
			if p.connectionsOnly {
				measureBriefly(t, job{parts: []part{{measure: measureConnections}}}, s)
			}
			if p.members == 0 {
				return
			}
			checkRunsOnce(t, s, "whole", newLedger(), s.produce, 100)
			checkRunsOnce(t, s, "own", newLargeLedger(), s.(connector).connect, 5)
			if p.http {
				checkRunsOnce(t, s, "http", newLedger(), s.(httpConnector).connectHTTP, 5)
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
			t.Errorf("a process is still running: %s", text)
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

// checkRunsOnce enqueues single tasks and batches while workers run, and checks that each task runs exactly once.
func checkRunsOnce(t *testing.T, s system, queue string, l *ledger, open opener, each int) {
	t.Helper()
	if err := s.declare(t.Context(), queue); err != nil {
		t.Fatal(err)
	}
	err := withWorkers(t.Context(), s, queue, l, func(ctx context.Context) error {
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
		return awaitArrival(ctx, l)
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

// faulty is a system that loses task 7 and runs task 8 twice.
type faulty struct {
	baseline
	tasks chan string
}

func (s faulty) version() string                                   { return "" }
func (s faulty) close()                                            {}
func (s faulty) produce(context.Context, string) (producer, error) { return faultyProducer(s), nil }

func (s faulty) work(ctx context.Context, _ string, handle func(string)) error {
	for {
		select {
		case task := <-s.tasks:
			handle(task)
		case <-ctx.Done():
			return nil
		}
	}
}

type faultyProducer faulty

func (p faultyProducer) one(_ context.Context, payload string) error {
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

func (faultyProducer) many(context.Context, []string) error { return errNoBatches }
func (faultyProducer) close()                               {}

func TestLostAndDuplicatedTasksFailTheRun(t *testing.T) {
	s := faulty{tasks: make(chan string, 100)}
	l := newLedger()
	err := withWorkers(t.Context(), s, "", l, func(ctx context.Context) error {
		for range 20 {
			if err := send(ctx, faultyProducer(s), l, 1); err != nil {
				return err
			}
		}
		ctx, cancel := context.WithTimeout(ctx, time.Second)
		defer cancel()
		return awaitArrival(ctx, l)
	})
	if err == nil || !strings.Contains(err.Error(), "20 were acknowledged, and 19 ran") {
		t.Errorf("got %v, want an error about a lost task", err)
	}
	if err := l.check(); err == nil || !strings.Contains(err.Error(), "1 tasks ran twice") {
		t.Errorf("got %v, want an error about a duplicated task", err)
	}
}

func TestResultsFormatTablesAndChart(t *testing.T) {
	ours := row{peer: peer{name: "Rowlock", members: 1}, rounds: []figures{
		{enqueueOne: 1000, drained: 300_000, pickupP50: 2}, {enqueueOne: 1200, drained: 100_000, pickupP50: 1}, {enqueueOne: 1100, drained: 200_000, pickupP50: 3},
	}}
	other := row{peer: peer{name: "Other", members: 1}, rounds: []figures{{enqueueOne: 2000, pickupP50: 1}, {enqueueOne: 2400, pickupP50: 4}, {enqueueOne: 2200, pickupP50: 4}}}
	const rtt = 10 * time.Millisecond
	ours.rounds, other.rounds = append(ours.rounds, figures{tlsConnections: 30_000}), append(other.rounds, figures{tlsConnections: 15_000})
	far := row{peer: peer{name: "Rowlock, 3 members", members: 3}, rounds: []figures{
		{roundTrip.at(rtt): 10.1, pickupP50.at(rtt): 12}, {roundTrip.at(rtt): 10, pickupP50.at(rtt): 14},
		{roundTrip.at(rtt): 11, pickupP50.at(rtt): 13.1},
	}}
	gone := row{peer: peer{name: "Gone", members: 1}, absent: &missingError{"gone", "install it"}}
	empty := row{peer: emptyServerPeer(), rounds: []figures{{ownConnections: 40_000}}}
	pair := &results{rows: []row{{peer: ours.peer, rounds: []figures{{ownConnections: 30_000}}}, empty}}
	if got, want := pair.markdown(), "30k/s and an empty hashicorp/raft server 40k/s: a ratio of 0.75."; !strings.Contains(got, want) {
		t.Errorf("the results lack %q:\n%s", want, got)
	}
	r := &results{rows: []row{ours, other, far, gone}}
	text := r.markdown() + r.setup()
	for _, want := range []string{
		"| one server | enqueue, 1 caller | drain | pick-up at 100/s, p50 |",
		"| Rowlock | 1.1k/s | 200k/s | **2.00 ms** |",
		"| Other | **2.2k/s** | – | 4.00 ms |",
		"| ratio | 0.5 | – | 0.5 |",
		"| one server, enqueue only | TLS, 64 connections |\n|---|---:|\n| Rowlock | **30k/s** |\n| Other | 15k/s |",
		"| 10 ms between members | measured round trip | pick-up at 100/s, p50 | in round trips |",
		"| Rowlock, 3 members | 10.1 ms | 13.1 ms | 1.30 |",
		"| Gone | not measured | | gone is not installed: install it |",
	} {
		if !strings.Contains(text, want) {
			t.Errorf("the results lack %q:\n%s", want, text)
		}
	}
	if chart := r.chart(light); !strings.Contains(chart, "200k/s") || !strings.Contains(chart, "13.1 ms") ||
		strings.Contains(chart, "Gone") {
		t.Errorf("the chart is\n%s", chart)
	}
}
