package worker

import (
	"context"
	"log/slog"
	"math/rand/v2"
	"strconv"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"
	"pgregory.net/rapid"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

// TestFIFO compares the ring buffer with a slice.
func TestFIFO(t *testing.T) {
	var q fifo
	var model []*lease
	for range 10_000 {
		if len(model) > 0 && rand.IntN(100) < 48 {
			if q.pop() != model[0] {
				t.Fatal("out of order")
			}
			model = model[1:]
		} else {
			l := &lease{}
			q.push(l)
			model = append(model, l)
		}
		if q.len() != len(model) {
			t.Fatalf("length %d, want %d", q.len(), len(model))
		}
	}
}

// TestReconnectPause checks that a worker reconnects quickly during an election, and backs off during a long outage.
func TestReconnectPause(t *testing.T) {
	var gone time.Duration
	for attempt := range 100 {
		pause := reconnectPause(attempt)
		if gone < 5*time.Second && pause > 250*time.Millisecond || pause > 2*time.Second {
			t.Errorf("%s after %s without a connection", pause, gone)
		}
		gone += pause
	}
	if got := reconnectPause(1_000_000); got < time.Second {
		t.Errorf("%s after a long time, want 1s at least", got)
	}
}

// TestLeaseDigest checks the values in docs/api/lease-digest.md.
func TestLeaseDigest(t *testing.T) {
	for token, want := range map[uint64]uint64{
		0: 0, 1: 0xb456bcfc34c2cb2c, 2: 0x3abf2a20650683e7, 1_000_000: 0x443b192cac3fa823,
	} {
		if got := leaseDigest(token); got != want {
			t.Errorf("token %d: %016x, want %016x", token, got, want)
		}
	}
}

// TestSessionDeadlineCountsFromSending checks that the TTL starts when a heartbeat is sent, however long its response takes.
func TestSessionDeadlineCountsFromSending(t *testing.T) {
	start := time.Now()
	at := func(d time.Duration) time.Time { return start.Add(d) }
	var h sessionDeadline
	if _, ok := h.end(); ok || h.expired(at(time.Hour)) {
		t.Error("there is a session before the welcome")
	}
	h.welcome(at(0), 12*time.Second)
	if _, _, due := h.due(at(2 * time.Second)); due {
		t.Error("a heartbeat is due too early")
	}
	first, _, due := h.due(at(3 * time.Second))
	if !due {
		t.Error("no heartbeat is due after a quarter of the TTL")
	}
	if h.overdue(at(6*time.Second)) || !h.overdue(at(8*time.Second)) {
		t.Error("a response should be overdue after a third of the TTL")
	}
	second, _, _ := h.due(at(6 * time.Second))
	h.acknowledge(first, false)
	if end, _ := h.end(); !end.Equal(at(15 * time.Second)) {
		t.Errorf("ends at %v, want 12 s after the beat that was answered", end.Sub(start))
	}
	h.acknowledge(second, true)
	if end, _ := h.end(); !end.Equal(at(18 * time.Second)) {
		t.Errorf("ends at %v, want 12 s after the second beat", end.Sub(start))
	}
	if _, list, due := h.due(at(6 * time.Second)); !due || !list {
		t.Error("the list isn't sent at once")
	}
	h.acknowledge(3, true)
	if _, _, due := h.due(at(7 * time.Second)); due {
		t.Error("a repeated request for the list caused an immediate heartbeat")
	}
	if h.expired(at(17 * time.Second)) {
		t.Error("expired too early")
	}
	if !h.expired(at(18*time.Second)) || h.expired(at(19*time.Second)) {
		t.Error("expired should return true exactly once")
	}
}

// TestProgressIsBounded checks that messages stay within the size limit, however much progress the handlers report.
func TestProgressIsBounded(t *testing.T) {
	lt := newTestTable(maxHeld)
	tokens := make([]uint64, maxHeld)
	for i := range tokens {
		tokens[i] = uint64(i + 1)
	}
	lt.receive(leased(tokens...), time.Now())
	for range tokens {
		lt.take(nil).task.Progress(1, strings.Repeat("\xe9a", maxProgressBytes))
	}
	sent, messages := 0, 0
	var m rowlockv1.WorkRequest
	for lt.fill(&m) {
		if n := proto.Size(&m); n > 2*maxMessageBytes {
			t.Fatalf("a message of %d bytes", n)
		}
		sent += len(m.GetProgress())
		messages++
	}
	if sent != maxHeld || messages < 3 {
		t.Errorf("got %d progress reports in %d messages, want %d in at least 3", sent, messages, maxHeld)
	}
}

// TestTasksDoNotStartAfterSuspend checks that a machine that was suspended for longer than the session TTL does not start the tasks that it
// held, which may be running elsewhere.
func TestTasksDoNotStartAfterSuspend(t *testing.T) {
	c, err := client.New(client.Config{})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	w, err := New(c, Config{})
	if err != nil {
		t.Fatal(err)
	}
	w.deadline.welcome(w.deadline.now().Add(-time.Hour), time.Minute)
	w.table.receive(leased(1, 2), time.Now())
	ctx, cancel := context.WithCancelCause(t.Context())
	w.table.confirm.observe("", 0) // a quick kind needs no confirmation
	w.attempt(ctx, cancel, func(context.Context, *RawTask) error {
		t.Error("the handler was called")
		return nil
	}, w.table.take(cancel))
	var m rowlockv1.WorkRequest
	w.table.fill(&m)
	if len(m.GetOutcomes()) != 2 || !m.GetOutcomes()[0].GetReleased() || !m.GetOutcomes()[1].GetReleased() {
		t.Errorf("got %v, want both given back", m.GetOutcomes())
	}
}

// TestDelaysAreClamped checks that a huge delay is reduced to the servers' limit.
func TestDelaysAreClamped(t *testing.T) {
	for _, err := range []error{Snooze(1<<63 - 1), RetryAfter(errExited, 1<<63-1)} {
		o := OutcomeOf(t.Context(), &RawTask{}, err)
		if o.Delay.Hours() != 100*365*24 {
			t.Errorf("%v: got a delay of %v, want 100 years", err, o.Delay)
		}
	}
}

func newTestTable(concurrency int) *leaseTable {
	return newLeaseTable(Config{Concurrency: concurrency, Logger: slog.New(slog.DiscardHandler)}, make(chan struct{}, 1))
}

func leased(tokens ...uint64) []*rowlockv1.LeasedTask {
	tasks := make([]*rowlockv1.LeasedTask, len(tokens))
	for i, token := range tokens {
		tasks[i] = &rowlockv1.LeasedTask{Id: strconv.FormatUint(token, 10), Token: token}
	}
	return tasks
}

// TestLeaseTableInvariants checks that the lease table keeps its invariants under any sequence of events.
func TestLeaseTableInvariants(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		lt := newTestTable(4)
		next := uint64(1)
		var running []*lease
		pick := func(tokens map[uint64]*lease) []uint64 {
			var some []uint64
			for _, l := range lt.sortedLeases() {
				if rapid.Bool().Draw(t, "pick") {
					some = append(some, l.given.GetToken())
				}
			}
			return some
		}
		t.Repeat(map[string]func(*rapid.T){
			"receive": func(t *rapid.T) {
				var tokens []uint64
				for range rapid.IntRange(1, 5).Draw(t, "tasks") {
					tokens = append(tokens, next)
					next++
				}
				lt.receive(leased(tokens...), time.Now())
			},
			"receive again": func(*rapid.T) { lt.receive(leased(pick(lt.leases)...), time.Now()) },
			"take": func(*rapid.T) {
				waiting := false
				for i := range lt.queue.count {
					waiting = waiting || lt.queue.ring[(lt.queue.first+i)&(len(lt.queue.ring)-1)].state == leaseQueued
				}
				if waiting && lt.counts.busy < 4 {
					_, cancel := context.WithCancelCause(context.Background())
					running = append(running, lt.take(cancel))
				}
			},
			"finish": func(t *rapid.T) {
				if len(running) > 0 {
					i := rapid.IntRange(0, len(running)-1).Draw(t, "which")
					lt.finish(running[i], Outcome{Kind: Snoozed}, time.Second)
					running = append(running[:i], running[i+1:]...)
				}
			},
			"send": func(*rapid.T) { lt.fill(&rowlockv1.WorkRequest{}) },
			"ack":  func(*rapid.T) { lt.acknowledge(pick(lt.leases)) },
			"revoke": func(*rapid.T) {
				var rs []*rowlockv1.Revocation
				for _, token := range pick(lt.leases) {
					rs = append(rs, &rowlockv1.Revocation{Token: token, Reason: "reset"})
				}
				lt.revoke(rs)
			},
			"refuse": func(*rapid.T) {
				var rs []*rowlockv1.Refusal
				for _, token := range pick(lt.leases) {
					rs = append(rs, &rowlockv1.Refusal{Token: token, Status: &rowlockv1.Status{Code: 9}})
				}
				lt.handleRefusals(rs)
			},
			"reattach": func(t *rapid.T) { lt.reattach(rapid.Bool().Draw(t, "fresh")) },
			"expire":   func(*rapid.T) { lt.expire() },
			"":         func(t *rapid.T) { checkTable(t, lt, running) },
		})
	})
}

func checkTable(t *rapid.T, lt *leaseTable, running []*lease) {
	digest, stray := uint64(0), 0
	for token, l := range lt.leases {
		digest ^= leaseDigest(token)
		if l.state == leaseGone {
			t.Fatalf("lease %d is gone but still in the table", token)
		}
	}
	for _, l := range running {
		if l.state == leaseGone {
			stray++
		}
	}
	if digest != lt.digest || stray != lt.counts.stray || len(running) != lt.counts.busy {
		t.Fatalf("digest %x want %x, stray %d want %d, busy %d want %d", lt.digest, digest, lt.counts.stray, stray, lt.counts.busy, len(running))
	}
	sent := make(map[*lease]bool)
	for _, l := range lt.out.outcomes {
		if l.state != leaseEnded && l.state != leaseGone {
			t.Fatalf("lease %d is in the outbox and has no outcome", l.given.GetToken())
		}
		if sent[l] {
			t.Fatalf("lease %d is in the outbox twice", l.given.GetToken())
		}
		sent[l] = true
	}
}

// TestReissuedTokenAfterLostLease checks the leases that arrive while the handler of a lost lease with the same token still runs.
func TestReissuedTokenAfterLostLease(t *testing.T) {
	lt := newTestTable(4)
	lt.receive(leased(1, 2), time.Now())
	lt.take(func(error) {})
	lt.take(func(error) {})
	lt.reattach(true)
	lt.receive(append(leased(1), &rowlockv1.LeasedTask{Id: "other", Token: 2}), time.Now())
	lt.revoke([]*rowlockv1.Revocation{{TaskId: "2", Token: 2}})
	if got := &lt.leases[1].outcome; !got.GetReleased() {
		t.Errorf("the same task: got outcome %v, want released", got)
	}
	if l := lt.leases[2]; l == nil || l.state != leaseQueued {
		t.Error("another task: it was revoked or released, want it queued")
	}
}
