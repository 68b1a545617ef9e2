package raftfsm

import (
	"bytes"
	"errors"
	"math/rand/v2"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/rowlock/rowlock/internal/test/eventually"
	"github.com/rowlock/rowlock/task"
)

// scriptedFollower starts a server that responds to each AppendEntries request with the result of respond.
func scriptedFollower(t *testing.T, respond func() raft.AppendEntriesResponse) raft.ServerAddress {
	t.Helper()
	tr := libraryTransport(t, "test")
	go func() {
		for {
			select {
			case rpc := <-tr.Consumer():
				response := respond()
				rpc.Respond(&response, nil)
			case <-t.Context().Done():
				return
			}
		}
	}()
	return tr.LocalAddr()
}

func responseOf(id string, success bool) raft.AppendEntriesResponse {
	return raft.AppendEntriesResponse{RPCHeader: raft.RPCHeader{ID: []byte(id)}, Term: 1, Success: success}
}

func openPipeline(t *testing.T, tr raft.Transport, follower raft.ServerAddress) raft.AppendPipeline {
	t.Helper()
	p, err := tr.AppendEntriesPipeline("f", follower)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = p.Close() })
	return p
}

func appendEntry(p raft.AppendPipeline, index uint64, data []byte) error {
	q := &raft.AppendEntriesRequest{Term: 1, PrevLogEntry: index - 1, Entries: []*raft.Log{{Index: index, Term: 1, Data: data}}}
	_, err := p.AppendEntries(q, new(raft.AppendEntriesResponse))
	return err
}

// TestPipelineAfterRejection checks that a rejection does not block the sender forever. raft stops reading responses after a rejection and
// keeps sending (raft#612).
func TestPipelineAfterRejection(t *testing.T) {
	simulate(t, func(t *testing.T) {
		follower := scriptedFollower(t, func() raft.AppendEntriesResponse { return responseOf("f", false) })
		flood := func(tr raft.Transport) <-chan error {
			p, result := openPipeline(t, tr, follower), make(chan error, 1)
			go func() {
				var err error
				for i := uint64(1); err == nil && i < 100; i++ {
					err = appendEntry(p, i, nil)
				}
				result <- err
			}()
			if take(t, p.Consumer()).Response().Success {
				t.Fatal("the request was accepted")
			}
			return result
		}
		library := flood(libraryTransport(t, "test"))
		if take(t, flood(sender(t, "test"))) == nil {
			t.Error("sending succeeded after a rejection")
		}
		if pass(time.Minute); len(library) > 0 {
			t.Errorf("the library's pipeline no longer hangs: %v", <-library)
		}
	})
}

func TestPipelineChecksResponses(t *testing.T) {
	t.Parallel()
	for _, responder := range []string{"f", "another"} {
		tr := sender(t, "test")
		p := openPipeline(t, tr, scriptedFollower(t, func() raft.AppendEntriesResponse { return responseOf(responder, true) }))
		if err := appendEntry(p, 7, nil); err != nil {
			t.Fatal(err)
		}
		success := take(t, p.Consumer()).Response().Success
		_, index, _ := tr.lastAccepted("f")
		if want := responder == "f"; success != want || (index == 7) != want {
			t.Errorf("response from %s: success is %t, acknowledged index is %d", responder, success, index)
		}
	}
}

// TestPipelinedResponseDoesNotConfirmLaterReads checks that a response confirms leadership only as of the time at which its request was
// sent, however long the request was in the pipeline.
func TestPipelinedResponseDoesNotConfirmLaterReads(t *testing.T) {
	t.Parallel()
	tr, proceed := sender(t, "test"), make(chan struct{})
	p := openPipeline(t, tr, scriptedFollower(t, func() raft.AppendEntriesResponse { <-proceed; return responseOf("f", true) }))
	before := time.Now()
	if err := appendEntry(p, 1, nil); err != nil {
		t.Fatal(err)
	}
	after := time.Now().Add(time.Nanosecond)
	close(proceed)
	take(t, p.Consumer())
	voters := []raft.Server{{ID: "f"}}
	if !tr.quorumAcked(voters, 1, before) || tr.quorumAcked(voters, 1, after) {
		t.Error("the response must confirm only the read that began before its request")
	}
}

func TestPipelineBounds(t *testing.T) {
	simulate(t, func(t *testing.T) {
		for _, c := range []struct{ size, fit int }{{1, maxPipelined}, {MaxLargeEntryBytes, maxPipelinedBytes / MaxLargeEntryBytes}} {
			tr := sender(t, "test")
			tr.inFlight.Store(maxInFlight)
			// No response is read, so every request stays outstanding.
			p := openPipeline(t, tr, scriptedFollower(t, func() raft.AppendEntriesResponse { return responseOf("f", true) }))
			data := make([]byte, c.size)
			for i := range c.fit {
				if err := appendEntry(p, uint64(i+1), data); err != nil {
					t.Fatal(err)
				}
			}
			if _, err := p.AppendEntries(&raft.AppendEntriesRequest{Term: 1}, nil); err != nil { // a commit index update does not wait
				t.Fatal(err)
			}
			sent := make(chan error, 1)
			go func() { sent <- appendEntry(p, uint64(c.fit+1), data) }()
			if pass(time.Second); len(sent) > 0 {
				t.Fatalf("more than %d requests of %d bytes are in flight", c.fit, c.size)
			}
			take(t, p.Consumer())
			if err := take(t, sent); err != nil {
				t.Error(err)
			}
		}
	})
}

func TestLaggingFollowerLeavesThePipeline(t *testing.T) {
	t.Parallel()
	p := openPipeline(t, sender(t, "test"), scriptedFollower(t, func() raft.AppendEntriesResponse { return responseOf("f", true) }))
	q := &raft.AppendEntriesRequest{Term: 1, Entries: slices.Repeat([]*raft.Log{{}}, maxAppendEntries)}
	if _, err := p.AppendEntries(q, new(raft.AppendEntriesResponse)); !errors.Is(err, errLagging) {
		t.Errorf("a full request: got %v, want errLagging", err)
	}
}

func TestSplit(t *testing.T) {
	random, data := rand.New(rand.NewPCG(1, 2)), make([]byte, MaxLargeEntryBytes)
	for range 200 {
		q := &raft.AppendEntriesRequest{Term: 99, PrevLogEntry: 10, PrevLogTerm: 1, LeaderCommitIndex: random.Uint64N(80)}
		for i := range random.Uint64N(maxAppendEntries + 1) {
			q.Entries = append(q.Entries, &raft.Log{Index: 11 + i, Term: 1 + i/3, Data: data[:random.IntN(len(data))]})
		}
		var joined []*raft.Log
		previous, commit := &raft.Log{Index: 10, Term: 1}, uint64(0)
		for part := range split(q) {
			if part.PrevLogEntry != previous.Index || part.PrevLogTerm != previous.Term || sizeOf(part.Entries) > maxRequestBytes {
				t.Fatalf("a part of %d bytes follows entry %d, want %d", sizeOf(part.Entries), part.PrevLogEntry, previous.Index)
			}
			if joined, commit = append(joined, part.Entries...), part.LeaderCommitIndex; len(joined) > 0 {
				previous = joined[len(joined)-1]
			}
		}
		if !slices.Equal(joined, q.Entries) || commit != q.LeaderCommitIndex {
			t.Fatalf("%d of %d entries, commit index %d of %d", len(joined), len(q.Entries), commit, q.LeaderCommitIndex)
		}
	}
}

// TestCatchUpOnLargeEntries checks that a follower catches up from a log of maximum-size entries. raft puts such entries in one request of
// several times maxRequestBytes.
func TestCatchUpOnLargeEntries(t *testing.T) {
	simulateCluster(t, 3, nil, func(t *testing.T, g *testCluster) {
		g.converge()
		follower := g.follower()
		follower.close(t)
		large := &task.Enqueue{Tasks: slices.Repeat([]task.NewTask{{Queue: "q", Kind: "k", Payload: bytes.Repeat([]byte("x"), 250<<10)}}, 6)}
		const entries = 8
		for range entries {
			g.mustApply(large)
		}
		m := g.restart(follower)
		g.converge()
		if got, installs := m.enqueued("q"), counterValue(m.metrics.installs); got != 6*entries || installs != 0 {
			t.Errorf("%d tasks after %v snapshot installs, want %d after none", got, installs, 6*entries)
		}
	})
}

// TestEntriesOverlapOnASlowNetwork checks that on a slow network the leader sends further entries before the first entry is acknowledged.
func TestEntriesOverlapOnASlowNetwork(t *testing.T) {
	simulateCluster(t, 2, nil, func(t *testing.T, g *testCluster) {
		leader, follower, _ := g.roles()
		const entries = 4
		g.link(follower, leader).SetDelay(50*time.Millisecond, 0)
		eventually.True(t, "the limit rises", func() bool {
			return leader.leadership.lease.confirm(t.Context()) == nil && leader.transport.inFlight.Load() >= entries
		})
		g.converge()
		_, acknowledged, _ := leader.transport.lastAccepted(follower.id)
		for range entries {
			leader.Submit([]task.Command{enqueue("q", 1)}, false, func([]task.Result, error) {})
			pass(5 * time.Millisecond)
		}
		if got := follower.raft.LastIndex() - acknowledged; got < entries {
			t.Errorf("the follower has %d entries before the first is acknowledged, want %d", got, entries)
		}
	})
}

func TestEntriesInFlight(t *testing.T) {
	const ms = time.Millisecond
	for _, c := range []struct {
		roundTrip, write time.Duration
		want             int
	}{{ms / 5, ms / 5, 2}, {2 * ms, ms / 5, 3}, {10 * ms, ms / 5, maxInFlight}, {10 * ms, 5 * ms, 3}, {10 * ms, 50 * ms, 2}} {
		if got := entriesInFlight(2, c.roundTrip, c.write); got != c.want {
			t.Errorf("%+v: got %d", c, got)
		}
	}
	var r roundTrip
	start := time.Now()
	for _, c := range []struct{ at, sample, want time.Duration }{
		{0, 3 * ms, 3 * ms}, {time.Second, ms, ms}, {6 * time.Second, 9 * ms, ms},
		{12 * time.Second, 10 * ms, 9 * ms}, {time.Hour, 20 * ms, 20 * ms},
	} {
		if got := r.observe(c.sample, start.Add(c.at)); got != c.want {
			t.Errorf("%+v: got %s", c, got)
		}
	}
}

// TestPipelineDropsOnlyRepeatedUpdates checks that an idle follower is left alone, but learns of each new commit index at once.
func TestPipelineDropsOnlyRepeatedUpdates(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := &pipeline{transport: &transport{receiver: &receiver{}}}
		expect := func(what string, commit uint64, want bool) {
			if got := p.redundant(&raft.AppendEntriesRequest{PrevLogEntry: 7, LeaderCommitIndex: commit}); got != want {
				t.Errorf("%s: got dropped %t, want %t", what, got, want)
			}
		}
		expect("the first update", 6, false)
		expect("its repetition", 6, true)
		expect("a new commit index", 7, false)
		time.Sleep(repeatInterval)
		expect("a repetition after the interval", 7, false)
		p.transport.failures.Add(1)
		expect("a repetition after a failed heartbeat", 7, false)
		p.transport.awaitingAcks.Add(1)
		expect("an awaited repetition", 7, false)
	})
}
