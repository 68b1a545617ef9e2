package task_test

import (
	"encoding/hex"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/rowlock/rowlock/task"
)

func (d *direct) note(who string, c task.Command) task.Result {
	d.t.Helper()
	return d.do(&task.Audited{Note: task.AuditNote{Who: who}, Command: c})[0]
}

// who returns the Who of each audit record, oldest first.
func who(m *task.Machine) (names []string) {
	for _, r := range m.View().Audit(0, 1<<20) {
		names = append(names, r.Who)
	}
	return names
}

// TestAuditHashIsStable pins the hash of a record, so that later versions can verify exported logs.
func TestAuditHashIsStable(t *testing.T) {
	m := task.NewMachine()
	m.BeginEntry(17)
	entry := task.AppendCommand(task.AppendHeader(nil, task.Header{Time: start}), &task.Audited{
		Note:    task.AuditNote{Who: "ada", From: "127.0.0.1:5", Action: "queue.pause", Target: "mail", Reason: "an incident"},
		Command: &task.SetQueueMode{Queue: "mail", Mode: task.QueuePaused},
	})
	if _, _, err := m.Apply(1, entry, false); err != nil {
		t.Fatal(err)
	}
	r := m.View().Audit(0, 1)[0]
	same(t, "position", r.Position.String(), "17")
	same(t, "hash", hex.EncodeToString(r.Hash[:]), "a0f73dcc2ef630bf2ad32c98268f9cef8a50c1c182eff27499fe6cec409e9ca9")
}

// TestAuditOfNoOpCountsNoChanges checks the record of a command that requests a setting that is already in effect.
func TestAuditOfNoOpCountsNoChanges(t *testing.T) {
	d := newDirect(t)
	session := d.session("q")
	d.put(task.SchedulePolicy{}, task.NewTask{Queue: "q"})
	for _, c := range []task.Command{
		&task.SetQueueMode{Queue: "q", Mode: task.QueuePaused}, &task.SetSchedulePaused{Name: "s", Paused: true}, &task.DrainSession{Session: session},
	} {
		d.note("first", c)
		d.note("again", c)
	}
	d.note("again", &task.ResumeCluster{})
	for _, r := range d.view().Audit(0, 100) {
		if want := uint32(b2i(r.Who == "first")); r.Changed != want || r.Code != task.OK {
			t.Errorf("record %d, %s: changed %d, want %d; %v", r.Sequence, r.Who, r.Changed, want, r.Code)
		}
	}
}

// TestVerifyAuditDetectsTampering checks that the error identifies a modified, omitted or reordered record.
func TestVerifyAuditDetectsTampering(t *testing.T) {
	d := newDirect(t)
	for i := range 6 {
		d.note(fmt.Sprint("user ", i), &task.PurgeQueue{Queue: "q"})
	}
	_, before := d.view().AuditChain()
	for name, c := range map[string]struct {
		change func(rs []task.AuditRecord) []task.AuditRecord
		want   string // substring of the error; empty if no error is expected
	}{
		"as they are":     {func(rs []task.AuditRecord) []task.AuditRecord { return rs }, ""},
		"without the end": {func(rs []task.AuditRecord) []task.AuditRecord { return rs[:2] }, ""},
		"none":            {func([]task.AuditRecord) []task.AuditRecord { return nil }, ""},
		"another name":    {func(rs []task.AuditRecord) []task.AuditRecord { rs[2].Who = "eve"; return rs }, "record 3 "},
		"another code":    {func(rs []task.AuditRecord) []task.AuditRecord { rs[2].Code = task.OK; return rs }, "record 3 "},
		"another time":    {func(rs []task.AuditRecord) []task.AuditRecord { rs[0].Time++; return rs }, "record 1 "},
		"left out":        {func(rs []task.AuditRecord) []task.AuditRecord { return append(rs[:2], rs[3:]...) }, "record 4 follows record 2"},
		"without a first": {func(rs []task.AuditRecord) []task.AuditRecord { return rs[1:] }, "record 2 "},
		"other order":     {func(rs []task.AuditRecord) []task.AuditRecord { rs[3], rs[4] = rs[4], rs[3]; return rs }, "record 5 "},
		"renumbered": {func(rs []task.AuditRecord) []task.AuditRecord {
			rs = append(rs[:2], rs[3:]...)
			for i := range rs {
				rs[i].Sequence = uint64(i + 1)
			}
			return rs
		}, "record 3 "},
	} {
		err := task.VerifyAudit(before, c.change(d.view().Audit(0, 10)))
		if (err == nil) != (c.want == "") || err != nil && !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: %v, want %q", name, err, c.want)
		}
	}
}

// TestAuditRecordsOutcome checks the code and the number of changes in a command's record.
func TestAuditRecordsOutcome(t *testing.T) {
	d := newDirect(t)
	d.enqueue(5, task.NewTask{Queue: "q", Kind: "a"})
	for _, c := range []struct {
		command task.Command
		code    task.Code
		changed uint32
	}{
		{nil, task.OK, 0},
		{&task.Cancel{IDs: []task.ID{1, 2, 99}}, task.OK, 2},
		{&task.Cancel{IDs: []task.ID{1, 99}}, task.NotLive, 0},
		{&task.SetQueueMode{Queue: "q", Mode: task.QueuePaused}, task.OK, 1},
		{&task.DeleteQueue{Queue: "none"}, task.NoSuchQueue, 0},
		{&task.Request{ID: "x", Command: &task.PurgeQueue{Queue: "q"}}, task.OK, 3},
	} {
		d.note("ada", c.command)
		r := d.view().AuditBefore(0, 1)[0]
		if r.Code != c.code || r.Changed != c.changed {
			t.Errorf("%s: %v, %d changed; want %v, %d", show([]task.Command{&task.Audited{Command: c.command}}), r.Code, r.Changed, c.code, c.changed)
		}
	}
}

// TestAuditRecordsRetryOnce checks that a retried request is recorded once with either nesting of Request and Audited, and that a refused
// request is recorded each time.
func TestAuditRecordsRetryOnce(t *testing.T) {
	d := newDirect(t)
	d.do(&task.RaiseFeatureLevel{Level: task.SupportedLevel})
	pause := &task.SetQueueMode{Queue: "q", Mode: task.QueuePaused}
	remove := &task.DeleteQueue{Queue: "none"}
	note := func(who string) task.AuditNote { return task.AuditNote{Who: who} }
	for range 2 {
		d.do(&task.Request{ID: "1", Command: &task.Audited{Note: note("within"), Command: pause}})
		d.do(&task.Audited{Note: note("around"), Command: &task.Request{ID: "2", Command: pause}})
		d.do(&task.Audited{Note: note("refused"), Command: &task.Request{ID: "3", Command: remove}})
		d.reload()
	}
	same(t, "who was recorded", who(d.machine()), []string{"within", "around", "refused", "refused"})
}

// TestNestedWrappersAreRejected checks that an Audited within an Audited, or a Request within a Request, fails to decode at any depth.
func TestNestedWrappersAreRejected(t *testing.T) {
	tick := task.Command(&task.Tick{})
	audited := func(c task.Command) task.Command { return &task.Audited{Command: c} }
	request := func(c task.Command) task.Command { return &task.Request{ID: "x", Command: c} }
	note := audited(nil)
	for _, c := range []struct{ command, inner task.Command }{
		{audited(tick), tick}, {audited(request(tick)), tick}, {request(audited(tick)), tick}, {note, note}, {request(note), note},
		{audited(audited(tick)), nil}, {request(request(tick)), nil}, {audited(request(audited(tick))), nil}, {request(audited(request(tick))), nil},
	} {
		_, _, err := task.ReadEntry(task.AppendCommand(task.AppendHeader(nil, task.Header{}), c.command))
		if (err == nil) != (c.inner != nil) {
			t.Errorf("%s: %v", show([]task.Command{c.command}), err)
		}
		if c.inner != nil && task.Inner(c.command) != c.inner {
			t.Errorf("%s carries %T", show([]task.Command{c.command}), task.Inner(c.command))
		}
	}
}

// TestAuditTextsAreSanitized checks that a note's fields are truncated and made valid UTF-8.
func TestAuditTextsAreSanitized(t *testing.T) {
	d := newDirect(t)
	long := strings.Repeat("x", 255) + "é" + strings.Repeat("y", 1000)
	d.do(&task.Audited{Note: task.AuditNote{Who: long, From: "a\xffb", Action: long, Target: long, Reason: long, Outcome: long}})
	r := d.view().Audit(0, 1)[0]
	same(t, "lengths", []int{len(r.Who), len(r.Action), len(r.Target), len(r.Reason), len(r.Outcome)}, []int{255, 255, 255, 1024, 255})
	same(t, "what isn't text", r.From, "ab")
}

// TestAuditRetention checks that the oldest records are dropped by count, size and age, and that the rest remain a valid chain after a
// restart.
func TestAuditRetention(t *testing.T) {
	check := func(d *direct, first uint64, n int) {
		t.Helper()
		for range 2 {
			got, before := d.view().AuditChain()
			records := d.view().Audit(0, 1<<20)
			if err := task.VerifyAudit(before, records); err != nil {
				t.Error(err)
			}
			if got != first || len(records) != n || records[0].Sequence != first {
				t.Errorf("%d records from %d on, want %d from %d on", len(records), got, n, first)
			}
			if found := d.machine().Check(5); len(found) > 0 {
				t.Error(found)
			}
			d.reload()
		}
	}
	t.Run("number", func(t *testing.T) {
		d := newDirect(t)
		d.note("first", nil)
		d.reload() // the first record is now in the state file
		commands := make([]task.Command, 50_000)
		for i := range commands {
			commands[i] = &task.Audited{}
		}
		d.do(commands...)
		check(d, 2, 50_000)
	})
	t.Run("size", func(t *testing.T) {
		d := newDirect(t)
		text := strings.Repeat("x", 256)
		commands := make([]task.Command, 10_000)
		for i := range commands {
			commands[i] = &task.Audited{Note: task.AuditNote{Who: text, From: text, Action: text, Target: text, Reason: strings.Repeat(text, 4)}}
		}
		d.do(commands...)
		if n := len(d.view().Audit(0, 1<<20)); n < 7500 || n > 8192 {
			t.Errorf("%d records of over 2 KiB are kept in 16 MiB", n)
		}
		d.reload()
		if found := d.machine().Check(5); len(found) > 0 {
			t.Error(found)
		}
	})
	t.Run("age", func(t *testing.T) {
		d := newDirect(t)
		d.note("old", nil)
		d.clock += day
		d.note("newer", nil)
		d.note("newest", nil)
		d.reload()
		if at, ok := d.view().NextTimer(); !ok || at != start+400*day {
			t.Errorf("the next timer is at %d, %v", at, ok)
		}
		d.clock = start + 400*day
		d.do(&task.Tick{})
		check(d, 2, 2)
		d.clock += 400 * day
		d.do(&task.Tick{})
		check(d, 3, 1)
		d.note("latest", nil)
		check(d, 4, 1)
	})
}

func TestAuditGroup(t *testing.T) {
	d := newDirect(t)
	d.do(&task.RaiseFeatureLevel{Level: task.LevelAuditGroup})
	group := func(who string, commands uint32) task.Command {
		return &task.AuditGroup{Note: task.AuditNote{Who: who}, Commands: commands}
	}
	put, refused := &task.PutDocument{Space: task.SpaceView, Name: "v"}, &task.Cancel{IDs: []task.ID{9}}
	once := &task.Request{ID: "r", Command: put}
	d.do(group("mixed", 4), refused, put, once, refused, put, group("refused", 1), refused, group("empty", 0), put)
	d.do(group("replayed", 1), once, group("cut short", 5), put)
	d.do(put)
	var got []string
	for _, r := range d.replicas[0].machine.View().Audit(0, 10) {
		got = append(got, fmt.Sprintf("%d %s %d %t", r.Sequence, r.Who, r.Changed, r.Code == task.OK))
	}
	same(t, "the audit log", got, []string{"1 mixed 2 true", "2 refused 0 false", "3 cut short 1 true"})
}

func TestAuditTargetRoundTrip(t *testing.T) {
	for seed := range uint64(64) {
		r := rand.New(rand.NewPCG(seed, 0))
		ids, named := []task.ID{math.MaxUint64}, map[task.ID]bool{math.MaxUint64: true}
		for range 999 {
			id := task.ID(r.Uint64() >> seed)
			ids, named[id] = append(ids, id), true
		}
		target := task.AuditTarget("task A, and 999 more", []string{"priority: 3"}, ids)
		if text := task.AuditTargetText(target); text != "task A, and 999 more" || len(target) > 12<<10 {
			t.Fatalf("seed %d: text %q, %d bytes", seed, text, len(target))
		}
		cut := target[:r.IntN(len(target))]
		for _, near := range ids[:50] {
			for _, id := range []task.ID{near - 1, near, near + 1} {
				if task.AuditTargetHas(target, id) != named[id] || !named[id] && task.AuditTargetHas(cut, id) {
					t.Fatalf("seed %d: wrong result for %s, which is named: %v", seed, id, named[id])
				}
			}
		}
	}
}

func TestAuditTargetLimitDependsOnLevel(t *testing.T) {
	for level, want := range map[uint32]int{task.LevelAudit: 256, task.LevelAuditTargets: 16 << 10} {
		d := newDirect(t)
		d.do(&task.RaiseFeatureLevel{Level: level})
		d.do(&task.Audited{Note: task.AuditNote{Target: strings.Repeat("x", 20<<10)}})
		d.reload()
		if got := len(d.view().Audit(0, 1)[0].Target); got != want {
			t.Errorf("level %d keeps %d bytes, want %d", level, got, want)
		}
	}
}

// TestAuditTargetKeepsItsParts checks that no name or change can forge or hide another part of a target.
func TestAuditTargetKeepsItsParts(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 1))
	pieces := []string{"a", " ", ",", ";", "; ", ", ids:", "ids:", ", changes: ", "changes:", "\n", "é"}
	draw := func() string {
		text := "x"
		for range random.IntN(5) {
			text += pieces[random.IntN(len(pieces))]
		}
		return text
	}
	plain := strings.NewReplacer("\u00a0", " ").Replace
	for range 5000 {
		names := draw()
		var changes, got []string
		for range random.IntN(4) {
			changes = append(changes, draw())
		}
		ids := []task.ID{7}[:random.IntN(2)]
		target := task.AuditTarget(names, changes, ids)
		for _, change := range task.AuditTargetChanges(target) {
			got = append(got, plain(change))
		}
		if plain(task.AuditTargetText(target)) != names || !slices.Equal(got, changes) || task.AuditTargetHas(target, 7) != (len(ids) == 1) {
			t.Fatalf("%q does not have the names %q, the changes %q and the IDs %v", target, names, changes, ids)
		}
	}
}
