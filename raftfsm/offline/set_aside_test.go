package offline

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/rowlock/rowlock/raftfsm/identity"
	"github.com/rowlock/rowlock/raftfsm/setaside"
	"github.com/rowlock/rowlock/store"
	"github.com/rowlock/rowlock/task"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func quiet() *slog.Logger { return slog.New(slog.DiscardHandler) }

func enqueue(kind string) *task.Enqueue {
	return &task.Enqueue{Tasks: []task.NewTask{{Queue: "q", Kind: kind, Payload: []byte("secret")}}}
}

func complete(id task.ID, token uint64) *task.Finish {
	return &task.Finish{Outcomes: []task.Outcome{{ID: id, Token: token}}}
}

func entry(term uint64, commands ...task.Command) *raft.Log {
	l := &raft.Log{Term: term, Data: task.AppendHeader(nil, task.Header{Time: 1e15})}
	for _, c := range commands {
		l.Data = task.AppendCommand(l.Data, c)
	}
	return l
}

// failing returns the entry that most tests use as entry 3. It assigns the task IDs 2 to 4.
func failing() *raft.Log { return entry(1, enqueue("before"), enqueue("bad"), enqueue("after")) }

func withFiles(t *testing.T, dir string, kind store.LogKind, fn func(*store.Store, *store.LogStore)) {
	t.Helper()
	o := store.Options{Dir: dir, Logger: quiet(), Now: time.Now, LogKind: kind}
	s, err := store.Open(o)
	must(t, err)
	log, err := store.OpenLog(o)
	must(t, err)
	fn(s, log)
	must(t, errors.Join(log.Close(), s.Close()))
}

// stopped creates a member with task 1 and session 1, followed by the given entries from index 3 on. Tasks of the kind "bad" panic.
func stopped(t *testing.T, kind store.LogKind, entries ...*raft.Log) string {
	t.Helper()
	t.Cleanup(setaside.InjectPanic("bad"))
	dir, id := t.TempDir(), store.Identity{NodeID: "n1", Incarnation: "0123456789abcdef", ClusterID: "old"}
	members := raft.Configuration{Servers: []raft.Server{{ID: identity.ServerID(id), Address: "127.0.0.1:1"}}}
	entries = append([]*raft.Log{
		{Term: 1, Type: raft.LogConfiguration, Data: raft.EncodeConfiguration(members)},
		entry(1, &task.RaiseFeatureLevel{Level: 4}, enqueue("first"), &task.OpenSession{Queues: []task.QueueWeight{{Queue: "q", Weight: 1}}}),
	}, entries...)
	withFiles(t, dir, kind, func(_ *store.Store, log *store.LogStore) {
		for i, l := range entries {
			l.Index = uint64(i + 1)
		}
		must(t, errors.Join(log.StoreLogs(entries), store.SaveIdentity(dir, id)))
	})
	return dir
}

func job(dir string, newCluster bool) SetAside {
	return SetAside{DataDir: dir, NewCluster: newCluster, Logger: quiet(), Confirm: func(SetAsideReport) error { return nil }}
}

// wantTasks applies the log as a starting member would, and compares the unfinished tasks. It returns the data of the applied entries.
func wantTasks(t *testing.T, dir, want string) (entries [][]byte) {
	t.Helper()
	var got []string
	withFiles(t, dir, "", func(s *store.Store, log *store.LogStore) {
		m, p, err := s.Load()
		must(t, err)
		for l := (raft.Log{Index: p.Index}); log.GetLog(l.Index+1, &l) == nil; {
			if entries = append(entries, l.Data); l.Type == raft.LogCommand {
				_, _, err := setaside.Apply(m, &l, false)
				must(t, err)
			}
		}
		for id := range task.ID(20) {
			if v, ok := m.View().Task(id); ok && !v.State.Finished() {
				got = append(got, fmt.Sprintf("%d:%s", id, v.Kind))
			}
		}
	})
	if got := strings.Join(got, " "); got != want {
		t.Errorf("tasks are %q, want %q", got, want)
	}
	if report, _, err := Check(t.Context(), dir, store.CheckOptions{}); err != nil || !report.Sound() {
		t.Errorf("Check: %+v, %v", report, err)
	}
	return entries
}

func records(t *testing.T, dir string) (all []setaside.Record) {
	t.Helper()
	files, _ := filepath.Glob(filepath.Join(dir, "set-aside", "*"))
	if len(files) != 1 {
		t.Fatalf("files are %q, want one", files)
	}
	b, err := os.ReadFile(files[0])
	must(t, err)
	for line := range bytes.Lines(b) {
		all = append(all, setaside.Record{})
		must(t, json.Unmarshal(line, &all[len(all)-1]))
	}
	return all
}

func TestOfflineCommandsReportPanic(t *testing.T) {
	dir := stopped(t, "", failing())
	recoverErr := Recover(t.Context(), dir, "", quiet(), func(Recovery) error { return nil })
	_, _, repairErr := Repair(t.Context(), dir, "", "", quiet())
	for _, err := range []error{recoverErr, repairErr} {
		if !errors.Is(err, ErrRefused) || !strings.Contains(err.Error(), "cluster set-aside") {
			t.Errorf("got %v, want a refusal with the remedy", err)
		}
	}
	declined := job(dir, false)
	declined.Confirm = func(SetAsideReport) error { return ErrRefused }
	if _, err := declined.Run(t.Context()); !errors.Is(err, ErrRefused) {
		t.Errorf("declined: got %v, want ErrRefused", err)
	}
	report, panicked, err := Check(t.Context(), dir, store.CheckOptions{})
	if err != nil || panicked == nil || report.Total != 1 {
		t.Fatalf("Check: %+v, %v; want only the panic", report, err)
	}
	const want = "log entry 3 of term 1 panics in command 2 of 3, Enqueue{tasks=[{queue=q kind=bad}]}, at task 0000000000003: injected fault"
	if text := report.Findings[0].Text; !strings.HasPrefix(text, want) || !strings.Contains(text, "kind=after") {
		t.Errorf("the finding is %q", text)
	}
}

func TestSetAsideWithDifferentLogEnds(t *testing.T) {
	var previous [][]byte
	for _, member := range []struct {
		kind    store.LogKind
		entries []*raft.Log
		want    string
	}{
		{store.LogWAL, nil, "1:first"},
		{store.LogBolt, []*raft.Log{failing()}, "1:first 2:before 4:after"},
		{store.LogWAL, []*raft.Log{
			failing(), entry(1, enqueue("bad"), enqueue("last"), &task.Cancel{IDs: []task.ID{1}}), {Term: 2, Type: raft.LogNoop},
		}, "2:before 4:after 6:last"},
	} {
		dir := stopped(t, member.kind, member.entries...)
		_, err := job(dir, false).Run(t.Context())
		must(t, err)
		log := wantTasks(t, dir, member.want)
		if len(log) != 2+len(member.entries) || !slices.EqualFunc(previous, log[:len(previous)], bytes.Equal) {
			t.Errorf("the log of %d entries does not extend the shorter one", len(log))
		}
		previous = log
	}
}

func TestSetAsideResumesAfterEachStep(t *testing.T) {
	crash := errors.New("crash")
	for newCluster, steps := range map[bool]int{false: 2, true: 6} {
		for step := range steps {
			dir, done := stopped(t, "", failing()), 0
			interrupted := job(dir, newCluster)
			interrupted.afterStep = func() error {
				if done++; done > step {
					return crash
				}
				return nil
			}
			if _, err := interrupted.Run(t.Context()); !errors.Is(err, crash) {
				t.Fatalf("step %d: %v", step, err)
			}
			_, err := job(dir, newCluster).Run(t.Context())
			must(t, err)
			wantTasks(t, dir, "1:first 2:before 4:after")
			if r := records(t, dir); len(r) != 1 || !bytes.Equal(r[0].Encoded, task.AppendCommand(nil, enqueue("bad"))) {
				t.Errorf("step %d: the file has %+v", step, r)
			}
			if id, _, _ := store.LoadIdentity(dir); (id.ClusterID != "old") != newCluster {
				t.Errorf("step %d: the cluster ID is %s", step, id.ClusterID)
			}
		}
	}
}

func TestSetAsideRefusesAppliedEntry(t *testing.T) {
	var many []*raft.Log
	for range setaside.MaxInFlight {
		many = append(many, entry(1, &task.Tick{}))
	}
	for name, later := range map[string][]*raft.Log{
		"later term":   {entry(2, &task.Tick{})},
		"many entries": many,
		"task ID":      {entry(1, &task.Request{ID: "r", Command: &task.Cancel{IDs: []task.ID{4}}})},
		"token":        {entry(1, complete(1, 1))},
		"session":      {entry(1, &task.Lease{Session: 2})},
		"producer":     {entry(1, &task.Enqueue{Producer: 1})},
		"hash":         {entry(1, &task.Checksum{Agreed: 3})},
	} {
		dir := stopped(t, "", append([]*raft.Log{failing()}, later...)...)
		if _, err := job(dir, false).Run(t.Context()); !errors.Is(err, ErrRefused) {
			t.Errorf("%s: got %v, want ErrRefused", name, err)
		}
	}
}

// TestSetAsideKeepsLaterReferences replays outcomes and cancellations that were proposed in a state that included the bad task.
func TestSetAsideKeepsLaterReferences(t *testing.T) {
	dir := stopped(t, "", failing(), entry(1, enqueue("cancelled"), enqueue("last"), &task.Lease{Session: 1, Max: 4}),
		entry(1, complete(3, 3), complete(4, 4), &task.Cancel{IDs: []task.ID{5}}))
	report, err := job(dir, true).Run(t.Context())
	must(t, err)
	wantTasks(t, dir, "1:first 2:before 6:last")
	if r := records(t, dir); len(r) != 2 || r[1].Reason != setaside.Rejected || report.UncertainFrom != 0 {
		t.Errorf("got %+v and %+v, want only the bad task's outcome to be affected", report, r)
	}
}

// TestSetAsideWithholdsUncertainReferences omits a command that assigned fewer IDs than it has tasks, so that later IDs are uncertain. In
// the original history, task 5 was "y".
func TestSetAsideWithholdsUncertainReferences(t *testing.T) {
	twice := task.NewTask{Queue: "q", UniqueKey: "k"}
	dir := stopped(t, "", entry(1, &task.Enqueue{Tasks: []task.NewTask{twice, twice, {Queue: "q", Kind: "bad"}}}),
		entry(1, enqueue("x"), enqueue("y"), &task.Lease{Session: 1, Max: 5}),
		entry(1, complete(1, 1), complete(5, 5), &task.Cancel{IDs: []task.ID{5}}))
	report, err := job(dir, true).Run(t.Context())
	must(t, err)
	wantTasks(t, dir, "5:x 6:y")
	if r := records(t, dir); len(r) != 3 || r[1].Reason != setaside.Withheld || report.UncertainFrom != 2 {
		t.Errorf("got %+v and %+v, want two withheld commands", report, r)
	}
}
