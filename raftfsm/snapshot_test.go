package raftfsm

import (
	"bytes"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/rowlock/rowlock/internal/test/eventually"
	"github.com/rowlock/rowlock/store"
)

// scriptedLeader lets a test send a follower the requests that a leader would send.
type scriptedLeader struct {
	*transport
	t      *testing.T
	log    *raftLog // log of a real single-member leader
	to     *member
	header raft.RPCHeader
	term   uint64
}

func newScriptedLeader(t *testing.T, lead, to *member) *scriptedLeader {
	tr := sender(t, "test")
	return &scriptedLeader{transport: tr, t: t, log: lead.log, to: to, header: headerOf("n9~sender", tr), term: lead.raft.CurrentTerm()}
}

// install sends a snapshot, and reports whether the follower accepted it.
func (p *scriptedLeader) install(at store.Position, file []byte) (done bool, err error) {
	var response raft.InstallSnapshotResponse
	err = p.InstallSnapshot(p.to.id, p.to.addr, &raft.InstallSnapshotRequest{
		RPCHeader: p.header, SnapshotVersion: 1, Term: p.term, LastLogIndex: at.Index, LastLogTerm: at.Term,
		Configuration: at.Configuration, ConfigurationIndex: at.ConfigurationIndex, Size: int64(len(file)),
	}, &response, bytes.NewReader(file))
	return response.Success, err
}

// send sends the entries after prev up to index to, with the given commit index. It reports whether the follower accepted them.
func (p *scriptedLeader) send(prev store.Position, to, commit uint64) (done bool) {
	p.t.Helper()
	q := &raft.AppendEntriesRequest{RPCHeader: p.header, Term: p.term, PrevLogEntry: prev.Index, PrevLogTerm: prev.Term, LeaderCommitIndex: commit}
	for i := prev.Index + 1; i <= to; i++ {
		var e raft.Log
		if err := p.log.GetLog(i, &e); err != nil {
			p.t.Fatal(err)
		}
		q.Entries = append(q.Entries, &e)
	}
	var response raft.AppendEntriesResponse
	if err := p.AppendEntries(p.to.id, p.to.addr, q, &response); err != nil {
		p.t.Fatal(err)
	}
	return response.Success
}

// checkpoint writes a checkpoint, and returns the position and contents of the state file.
func checkpoint(t *testing.T, m *member) (store.Position, []byte) {
	t.Helper()
	m.takeCheckpoint(t)
	v, err := m.store.View()
	if err != nil {
		t.Fatal(err)
	}
	defer v.Close()
	var b bytes.Buffer
	if _, err := v.WriteTo(&b); err != nil {
		t.Fatal(err)
	}
	return v.Position(), b.Bytes()
}

func sameState(t *testing.T, a, b *member) {
	t.Helper()
	at, want := stateOf(a.Node)
	if is, got := stateOf(b.Node); is != at || got != want {
		t.Errorf("got index %d and hash %x, want the leader's %d and %x", is, got, at, want)
	}
}

// TestRepeatedRequestsAfterSnapshot resends requests to a follower that has installed a snapshot, as a leader does after lost responses.
// The follower must acknowledge entries that it has already applied, and must not install an older snapshot.
func TestRepeatedRequestsAfterSnapshot(t *testing.T) {
	simulate(t, func(t *testing.T) {
		c := testConfig(t, t.TempDir())
		c.ClusterID = "test"
		lead := startReady(t, c)
		propose(t, lead.Node, enqueue("q", 1))
		first, file := checkpoint(t, lead)
		propose(t, lead.Node, enqueue("q", 1))
		second, older := checkpoint(t, lead)
		propose(t, lead.Node, enqueue("q", 1))
		propose(t, lead.Node, enqueue("q", 1))
		last := lead.replica.at()

		f := startEmpty(t, nil)
		p := newScriptedLeader(t, lead, f)
		if done, err := p.install(first, file); err != nil || !done {
			t.Fatalf("install: %t %v", done, err)
		}
		wrong := first
		wrong.Term++
		if p.send(wrong, last.Index, last.Index) {
			t.Error("entries with a wrong previous term were accepted")
		}
		for range 2 {
			if !p.send(first, last.Index, last.Index) {
				t.Error("the entries after the snapshot were rejected")
			}
		}
		eventually.True(t, "the command is applied", func() bool { return f.replica.at().Index == last.Index })
		if !p.send(store.Position{}, second.Index, last.Index) || !p.send(first, first.Index, last.Index) || !p.send(second, second.Index, last.Index) {
			t.Error("a request with no new entries was rejected")
		}
		if done, err := p.install(second, older); err != nil || !done {
			t.Errorf("redundant snapshot: got %t, %v; want success", done, err)
		}
		sameState(t, lead, f)
		p.term++ // a new leader whose first request is a snapshot
		if done, err := p.install(second, older); err == nil || done {
			t.Error("a state that is older than this member's is installed")
		}
		if !p.send(second, last.Index, last.Index) {
			t.Error("entries after the old snapshot were rejected")
		}
		sameState(t, lead, f)
		if n := counterValue(f.metrics.installs); n != 1 {
			t.Errorf("%v states were installed, want 1", n)
		}
		id := f.id
		f.close(t)
		c = f.config
		c.Network, c.RaftAddr = newHost(t) // the sender's pool has a closed connection to the old address
		f = start(t, c)
		if f.id != id {
			t.Fatal("the server ID changed")
		}
		p.to = f
		if !p.send(first, last.Index, last.Index) {
			t.Error("refused after a restart")
		}
		eventually.True(t, "the entries are applied again", func() bool { return f.replica.at().Index == last.Index })
		sameState(t, lead, f)
	})
}

// TestCommitIndexIsLimitedToRequest checks that a follower does not commit a deposed leader's entries when the new leader's commit index
// arrives before the entries that replace them.
func TestCommitIndexIsLimitedToRequest(t *testing.T) {
	simulate(t, func(t *testing.T) {
		c := testConfig(t, t.TempDir())
		c.ClusterID = "test"
		lead := startReady(t, c)
		propose(t, lead.Node, enqueue("q", 1))
		at := lead.replica.at()
		propose(t, lead.Node, enqueue("lost", 1))
		lost := lead.replica.at()
		f := startEmpty(t, nil)
		p := newScriptedLeader(t, lead, f)
		if !p.send(store.Position{}, lost.Index, at.Index) {
			t.Fatal("refused")
		}
		eventually.True(t, "the command is applied", func() bool { return f.replica.at().Index == at.Index })
		p.term++
		if !p.send(at, at.Index, lost.Index) {
			t.Error("refused")
		}
		if n := f.raft.CommitIndex(); n != at.Index {
			t.Errorf("got commit index %d, want %d", n, at.Index)
		}
	})
}
