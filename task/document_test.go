package task_test

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/rowlock/rowlock/task"
)

func (d *direct) document(space task.DocumentSpace, name, body string) uint64 {
	d.t.Helper()
	item := d.do(&task.PutDocument{Space: space, Name: name, Body: []byte(body)})[0].Items[0]
	if item.Code != task.OK {
		d.t.Fatalf("put %s: %v, want %v", name, item.Code, task.OK)
	}
	return item.Other
}

// TestDocumentNamesAreValidated checks that a name must be short and printable.
func TestDocumentNamesAreValidated(t *testing.T) {
	d := newDirect(t)
	for name, want := range map[string]task.Code{
		"a": task.OK, "Zoë / 東京": task.OK, strings.Repeat("x", 256): task.OK, " ": task.OK,
		"": task.Invalid, strings.Repeat("x", 257): task.Invalid, "a\x00": task.Invalid, "a\tb": task.Invalid, "\x7f": task.Invalid,
		"\u0085": task.Invalid, "a\xc3": task.Invalid,
	} {
		if got := d.do(&task.PutDocument{Space: task.SpaceView, Name: name})[0].Items[0].Code; got != want {
			t.Errorf("name %q: %v, want %v", name, got, want)
		}
	}
	if got := d.do(&task.PutDocument{Name: "a"})[0].Items[0].Code; got != task.Invalid {
		t.Errorf("no space: %v, want %v", got, task.Invalid)
	}
}

// TestDocumentLimits checks the limits on documents, and that a change that frees space is never refused.
func TestDocumentLimits(t *testing.T) {
	d := newDirect(t)
	put := func(name string, bytes int) task.Code {
		return d.do(&task.PutDocument{Space: task.SpaceView, Name: name, Body: make([]byte, bytes)})[0].Items[0].Code
	}
	same(t, "one that is too large", put("a", 64<<10+1), task.DocumentsFull)
	for i := range 512 {
		if code := put(fmt.Sprintf("%03d", i), 64<<10-3); code != task.OK {
			t.Fatalf("document %d: %v, want %v", i, code, task.OK)
		}
	}
	same(t, "beyond 32 MiB", put("a", 0), task.DocumentsFull)
	same(t, "one that grows", put("000", 64<<10-2), task.DocumentsFull)
	same(t, "one that stays as large", put("000", 64<<10-3), task.OK)
	same(t, "one that shrinks", put("000", 0), task.OK)
	for i := range 512 {
		put(fmt.Sprintf("%03d", i), 0)
	}
	for i := 512; i < 10_000; i++ {
		if code := put(fmt.Sprintf("%03d", i), 0); code != task.OK {
			t.Fatalf("document %d: %v, want %v", i, code, task.OK)
		}
	}
	same(t, "beyond 10,000", put("a", 0), task.DocumentsFull)
	same(t, "one that is there", put("000", 1), task.OK)
	d.do(&task.DeleteDocument{Space: task.SpaceView, Name: "000"})
	same(t, "in the place of one that was deleted", put("a", 0), task.OK)
}

// TestDocumentsRevisionTracksChanges checks that the value changes with every change in its space and with no other, including when the
// state is replaced.
func TestDocumentsRevisionTracksChanges(t *testing.T) {
	d := newDirect(t)
	seen := map[uint64]bool{}
	look := func(what string, space task.DocumentSpace, changed bool) {
		t.Helper()
		revision := d.view().DocumentsRevision(space)
		if seen[revision] == changed {
			t.Errorf("%s: revision %d was seen before: %v", what, revision, !changed)
		}
		seen[revision] = true
	}
	look("at first", task.SpaceToken, true)
	first := d.document(task.SpaceToken, "a", "1")
	look("made", task.SpaceToken, true)
	d.document(task.SpaceView, "a", "1")
	look("another space's", task.SpaceToken, false)
	d.do(&task.DeleteDocument{Space: task.SpaceToken, Name: "b"})
	look("nothing deleted", task.SpaceToken, false)
	d.document(task.SpaceToken, "b", "1")
	look("another", task.SpaceToken, true)
	d.do(&task.DeleteDocument{Space: task.SpaceToken, Name: "a"})
	d.reload() // the remaining document is older than the deletion and the last revision seen
	look("deleted, and loaded", task.SpaceToken, true)
	if again := d.document(task.SpaceToken, "a", "1"); again <= first {
		t.Errorf("the recreated document has revision %d, the original had %d", again, first)
	}
	look("recreated", task.SpaceToken, true)
	m := d.machine()
	if n := testing.AllocsPerRun(100, func() { m.View().DocumentsRevision(task.SpaceToken) }); n > 0 {
		t.Errorf("%v allocations to ask for the revision", n)
	}
}

// TestDocumentDoesNotAliasEntry checks that a document is unaffected when its entry's memory is reused.
func TestDocumentDoesNotAliasEntry(t *testing.T) {
	r := newReplica()
	entry := task.AppendCommand(task.AppendHeader(nil, task.Header{Time: start}), &task.PutDocument{Space: 1, Name: "name", Body: []byte("body")})
	if _, _, err := r.machine.Apply(1, entry, true); err != nil {
		t.Fatal(err)
	}
	clear(entry)
	d, ok := r.machine.View().Document(1, "name")
	if !ok || string(d.Body) != "body" || d.Name != "name" {
		t.Errorf("the document is %+v, %v", d, ok)
	}
}

// TestRestoreKeepsTokensSettingsAndAudit checks that an online restore keeps those records from the running cluster, and takes everything
// else from the backup.
func TestRestoreKeepsTokensSettingsAndAudit(t *testing.T) {
	d := newDirect(t)
	spaces := []task.DocumentSpace{task.SpaceToken, task.SpaceAlert, task.SpaceView, task.SpaceSetting, 200}
	for _, s := range spaces {
		d.document(s, "changed", "backup")
		d.document(s, "revoked", "backup")
	}
	r := d.replicas[0]
	d.note("of the backup", nil)
	if err := r.checkpoint(); err != nil {
		t.Fatal(err)
	}
	prepared := &replica{disk: r.disk.clone()}
	if err := prepared.restart(); err != nil {
		t.Fatal(err)
	}
	if err := prepared.machine.PrepareRestore(task.Restoration{Now: d.clock}); err != nil {
		t.Fatal(err)
	}
	if err := prepared.checkpoint(); err != nil {
		t.Fatal(err)
	}
	backup := prepared.disk
	d.note("of the cluster", nil)
	for _, s := range spaces {
		d.document(s, "changed", "cluster")
		d.do(&task.DeleteDocument{Space: s, Name: "revoked"})
		d.document(s, "new", "cluster")
	}
	for kind, records := range backup.records {
		maps.DeleteFunc(records, func(key string, _ []byte) bool { return task.IsKept(kind, []byte(key)) })
	}
	kept := r.machine.Kept()
	for _, k := range kept {
		backup.records[k.Kind][string(k.Key)] = k.Value
	}
	m, err := backup.load()
	if err != nil {
		t.Fatal(err)
	}
	for _, s := range spaces {
		want := map[string]string{"changed": "backup", "revoked": "backup"}
		if s == task.SpaceToken || s == task.SpaceSetting {
			want = map[string]string{"changed": "cluster", "new": "cluster"}
		}
		got := map[string]string{}
		for _, x := range m.View().Documents(s, "", 10) {
			got[x.Name] = string(x.Body)
		}
		same(t, fmt.Sprintf("documents of space %d", s), got, want)
	}
	same(t, "the audit", who(m), []string{"of the backup", "of the cluster"})
	if found := m.Check(5); len(found) > 0 {
		t.Error(found)
	}
}

// TestDocumentUnderWrongKeyIsRefused checks that the loader refuses a valid document that is stored under another's key.
func TestDocumentUnderWrongKeyIsRefused(t *testing.T) {
	d := newDirect(t)
	d.document(task.SpaceView, "a", "1")
	d.document(task.SpaceView, "b", "2")
	if err := d.replicas[0].checkpoint(); err != nil {
		t.Fatal(err)
	}
	records := d.replicas[0].disk.records[task.KindDocument]
	keys := slices.Sorted(maps.Keys(records))
	if len(keys) != 2 {
		t.Fatalf("%d records, want 2", len(keys))
	}
	records[keys[0]], records[keys[1]] = records[keys[1]], records[keys[0]]
	if _, err := d.replicas[0].disk.load(); err == nil {
		t.Error("documents under each other's keys are loaded")
	}
}

// TestDocumentConditionalChanges checks that a change with an outdated revision is refused and returns the current revision.
func TestDocumentConditionalChanges(t *testing.T) {
	d := newDirect(t)
	put := func(revision uint64) task.Item {
		return d.do(&task.PutDocument{Space: task.SpaceView, Name: "a", If: revision})[0].Items[0]
	}
	remove := func(revision uint64) task.Item {
		return d.do(&task.DeleteDocument{Space: task.SpaceView, Name: "a", If: revision})[0].Items[0]
	}
	same(t, "a change of what isn't there", put(1), task.Item{Code: task.DocumentChanged})
	same(t, "a removal of what isn't there", []task.Item{remove(1), remove(task.AnyRevision)}, []task.Item{{Code: task.DocumentChanged}, {}})
	first := put(task.NoRevision)
	same(t, "the first", first.Code, task.OK)
	same(t, "another first", put(task.NoRevision), task.Item{Code: task.DocumentChanged, Other: first.Other})
	second := put(first.Other)
	same(t, "a change of the first", second.Code, task.OK)
	same(t, "another change of it", put(first.Other), task.Item{Code: task.DocumentChanged, Other: second.Other})
	same(t, "its removal", remove(first.Other), task.Item{Code: task.DocumentChanged, Other: second.Other})
	same(t, "the removal of the second", remove(second.Other), task.Item{})
}

func TestLostRaceIsAuditedOnlyBelowLevel15(t *testing.T) {
	for level, want := range map[uint32]int{14: 1, 15: 0} {
		d := newDirect(t)
		outdated := &task.PutDocument{Space: task.SpaceToken, Name: "a", Body: []byte("{}"), If: 7}
		d.do(&task.RaiseFeatureLevel{Level: level}, &task.Audited{Note: task.AuditNote{Action: "create token"}, Command: outdated})
		same(t, "audit records", len(d.view().Audit(0, 10)), want)
	}
}
