package reconcile

import (
	"maps"
	"testing"

	"pgregory.net/rapid"

	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

// omitted stands for a field that the file does not state. The empty string is the default.
const omitted = "-"

// mergerOf returns a merger for an object with one field.
func mergerOf(name, declared, file, cluster string, force bool) merger {
	m := merger{file: values{}, cluster: values{}, declared: map[string]string{}, force: force}
	m.cluster.set(name, cluster)
	if file != omitted {
		m.file.set(name, file)
		m.stated = []string{name}
	}
	if declared != "" {
		m.declared[name] = digest(declared)
	}
	return m
}

func TestMerge(t *testing.T) {
	for _, c := range []struct {
		about                   string
		name                    string
		declared, file, cluster string
		verdict, forced         Verdict
	}{
		{"nothing has changed", "rate", "20", "20", "20", "", ""},
		{"the file has changed", "rate", "20", "30", "20", Change, Change},
		{"on-call has changed it", "rate", "20", "20", "2", Drift, Change},
		{"on-call has reset it", "rate", "20", "20", "", Drift, Change},
		{"both have changed it", "rate", "20", "30", "2", Conflict, Change},
		{"both agree", "rate", "20", "2", "2", "", ""},
		{"a new field", "rate", "", "20", "", Change, Change},
		{"a new field that was set by hand", "rate", "", "20", "2", Conflict, Change},
		{"a stated default", "rate", "", "", "2", Drift, Change},
		{"a field that was never stated", "rate", "", omitted, "2", Unstated, Unstated},
		{"a removed field", "rate", "20", omitted, "20", Change, Change},
		{"a removed field that was edited", "rate", "20", omitted, "2", Unstated, Unstated},
		{"a removed retention", "retention_seconds", "35d", omitted, "35d", Unstated, Unstated},
		{"a retention that is reset", "retention_seconds", "35d", "", "35d", Change, Change},
		{"a removed URL", "url", "a", omitted, "a", Unstated, Unstated},
		{"the file's own pause", "paused", "true", "", "true", Change, Change},
		{"someone else's pause", "paused", "", "", "true", Drift, Drift},
		{"someone else's pause, which the file has stated", "paused", "true", "", "true", Drift, Drift},
		{"someone else's pause, which the file has dropped", "paused", "true", omitted, "true", Unstated, Unstated},
		{"someone has resumed it", "paused", "true", "true", "", Drift, Change},
	} {
		for force, want := range map[bool]Verdict{false: c.verdict, true: c.forced} {
			m := mergerOf(c.name, c.declared, c.file, c.cluster, force)
			m.ownsPause = c.about == "the file's own pause"
			wantValue := c.cluster
			if want == Change {
				wantValue = m.file[c.name]
			}
			if got := m.merge(); got.verdicts[c.name] != want || got.values[c.name] != wantValue {
				t.Errorf("%s, force %t: got %q and the value %q, want %q and %q", c.about, force, got.verdicts[c.name], got.values[c.name], want, wantValue)
			}
		}
	}
}

// TestReplaceEndsNoPause includes the pause of an owner's file, which a file without an owner does not own.
func TestReplaceEndsNoPause(t *testing.T) {
	for file, want := range map[string]Verdict{"": Drift, omitted: Unstated} {
		m := mergerOf(fieldPaused, "true", file, "true", true /* force */)
		m.ownsPause = true
		if got := m.replace(); got.verdicts[fieldPaused] != want || got.values[fieldPaused] != "true" {
			t.Errorf("file %q: got %+v, want %q and the pause", file, got, want)
		}
	}
}

// TestDeploysNeverUndoAnEdit plays deploys and edits of one field. A deploy may change the value only if
// the file has changed it, and a repeated deploy must change nothing.
func TestDeploysNeverUndoAnEdit(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		name := rapid.SampledFrom([]string{"rate", "retention_seconds"}).Draw(t, "field")
		var cluster string
		var declared map[string]string
		applied := "" // the value that a deploy last stated
		t.Repeat(map[string]func(*rapid.T){
			"edit": func(t *rapid.T) { cluster = rapid.SampledFrom([]string{"", "1", "2"}).Draw(t, "value") },
			"deploy": func(t *rapid.T) {
				file := rapid.SampledFrom([]string{omitted, "", "1", "2"}).Draw(t, "file")
				m := mergerOf(name, "", file, cluster, false)
				m.declared = declared
				got := m.merge()
				if got.verdicts[name] == Conflict {
					return
				}
				if cluster != applied && got.values[name] != cluster {
					t.Fatalf("the value %q, which was set by hand, became %q", cluster, got.values[name])
				}
				if cluster == applied && file != omitted && got.values[name] != file {
					t.Fatalf("got %q, want the file's %q", got.values[name], file)
				}

				m.cluster = got.values
				m.declared = got.digests
				if again := m.merge(); !again.values.equal(got.values) || !maps.Equal(again.digests, got.digests) || again.verdicts[name] == Conflict {
					t.Fatalf("the same deploy gives %+v, and then %+v", got, again)
				}
				cluster = got.values[name]
				declared = got.digests
				if file != omitted || name == "rate" {
					applied = m.file[name]
				}
			},
		})
	})
}

// TestDigestsAreStable fails if a change to the encoding, such as by a new version of protobuf, would
// make every stored declaration look like a change on both sides.
func TestDigestsAreStable(t *testing.T) {
	schedule := scheduleValues(&rowlockv1.PutScheduleRequest{
		Spec:    &rowlockv1.ScheduleSpec{Expression: "0 9 * * *", TimeZone: "Europe/Berlin", JitterSeconds: 1.5},
		Task:    &rowlockv1.NewTask{Queue: "mail", Priority: new(uint32(0)), Payload: []byte("1"), Labels: map[string]string{"b": "2", "a": "1"}},
		Misfire: &rowlockv1.Misfire{GraceSeconds: 60}, HistoryTicks: 100, // the defaults
		Paused: true,
	})
	got := merger{file: schedule}.digests()
	want := map[string]string{"spec": "3CXlLSKaI8Mh", "task": "AUSSiyq0r7M5", "paused": "8aGFCzFGpQJG"}
	if !maps.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}
