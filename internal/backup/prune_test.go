package backup

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rowlock/rowlock/store/archive"
	"github.com/rowlock/rowlock/store/bucket"
)

// full returns a good full backup that was taken daysAgo days ago.
func full(index uint64, daysAgo int, change ...func(*Entry)) Entry {
	at := time.Date(2026, 11, 26, 3, 0, 0, 0, time.UTC).AddDate(0, 0, -daysAgo)
	n := archive.Name{ClusterID: "c", Kind: archive.Full, Timeline: archive.Timeline0, Index: index}
	e := Entry{Name: n.String(), Size: 10, Modified: at, Manifest: archive.Manifest{Created: at, Agreed: agreed}}
	for _, c := range change {
		c(&e)
	}
	n.Timeline = e.Timeline
	if n.Timeline == "" {
		n.Timeline = archive.Timeline0
	}
	e.fill(n)
	return e
}

func logs(timeline string, first, last uint64) Entry {
	n := archive.Name{ClusterID: "c", Kind: archive.Log, Timeline: timeline, First: first, Index: last}
	e := Entry{Name: n.String(), Size: 10}
	e.fill(n)
	return e
}

func encrypted(e *Entry) { e.Manifest.Body.Encryption = archive.EncryptionAge }
func unagreed(e *Entry)  { e.Manifest.Agreed = nil }
func markDamaged(e *Entry) {
	e.Err, e.Manifest = errors.New("damaged"), archive.Manifest{}
}
func markVerified(e *Entry) { e.Verified = e.Modified }

// kept lists the indexes of the archives that a plan keeps.
func kept(plan []Decision) string {
	var out []string
	for _, d := range plan {
		switch {
		case d.Remove:
		case d.Kind == archive.Log:
			out = append(out, fmt.Sprintf("log %d-%d", d.First, d.Index))
		default:
			out = append(out, fmt.Sprint(d.Index))
		}
	}
	return strings.Join(out, " ")
}

func TestPlanAppliesRetentionPolicy(t *testing.T) {
	const later = "0000000000000001"
	var month []Entry
	for i := range 40 { // one backup per day, with indexes 100 to 4000
		month = append(month, full(uint64(100*(i+1)), 39-i))
	}
	for name, c := range map[string]struct {
		list   []Entry
		policy Policy
		want   string
	}{
		"days and weeks": {month, Policy{Daily: 3, Weekly: 3}, "2900 3600 3800 3900 4000"},
		"months":         {month, Policy{Monthly: 2}, "1400 4000"},
		"the last":       {month, Policy{Last: 2}, "3900 4000"},
		"none, but the last good": {
			[]Entry{full(1, 9), full(2, 8), full(3, 7, unagreed)}, Policy{Last: 1}, "2 3",
		},
		"the last that is proven": {
			[]Entry{full(1, 9), full(2, 8, markVerified), full(3, 7), full(4, 6)}, Policy{Last: 1}, "2 4",
		},
		"the last by its entry, though a clock was ahead": {
			[]Entry{full(1, 9), full(2, -30, markVerified), full(3, 7), full(4, 6, markVerified)}, Policy{Last: 1}, "4",
		},
		"nothing is good": {
			[]Entry{full(1, 9, unagreed), full(2, 8, unagreed), logs(archive.Timeline0, 1, 2)}, Policy{Last: 1}, "1 2 log 1-2",
		},
		"what can't be opened": {
			[]Entry{full(1, 9, markDamaged), full(2, 8), full(3, 7)}, Policy{Last: 1}, "1 3",
		},
		"of two in a day the good one": {
			[]Entry{full(1, 1), full(2, 1, unagreed), full(3, 0)}, Policy{Daily: 2}, "1 3",
		},
		"logs behind the oldest that stays": {
			[]Entry{full(10, 9), full(20, 8), full(30, 7), logs(archive.Timeline0, 1, 15), logs(archive.Timeline0, 16, 20),
				logs(archive.Timeline0, 21, 30), logs(archive.Timeline0, 25, 40)}, Policy{Last: 2}, "20 30 log 21-30 log 25-40",
		},
		"what the logs behind a gap begin with": {
			[]Entry{full(10, 2), full(30, 0), full(50, 0, unagreed), full(55, 0, unagreed), logs(archive.Timeline0, 11, 40), logs(archive.Timeline0, 51, 60)},
			Policy{Daily: 2}, "10 30 50 log 11-40 log 51-60",
		},
		"what the logs behind a restore begin with": {
			[]Entry{full(10, 2, markVerified), full(30, 1, func(e *Entry) { e.Timeline = later }), full(50, 0, func(e *Entry) { e.Timeline = later }),
				logs(archive.Timeline0, 11, 25), logs(later, 31, 60)},
			Policy{Last: 1}, "10 30 50 log 11-25 log 31-60",
		},
		"the first with new keys, while logs start from it": {
			[]Entry{full(10, 1), full(20, 0, encrypted), full(25, 0, encrypted), full(30, 0, encrypted), logs(archive.Timeline0, 11, 40)},
			Policy{Daily: 2}, "10 20 30 log 11-40",
		},
		"the newest unencrypted one, for a caller without a key": {
			[]Entry{full(1, 3), full(2, 2), full(3, 1, encrypted), full(4, 0, encrypted)}, Policy{Last: 1, Unencrypted: true}, "2 4",
		},
		"no unencrypted one, for other callers": {[]Entry{full(2, 2), full(4, 0, encrypted)}, Policy{Last: 1}, "4"},
		"logs of other timelines": {
			[]Entry{full(10, 9), full(20, 8), full(30, 7, func(e *Entry) { e.Timeline = later }), logs(archive.Timeline0, 1, 40),
				logs(later, 5, 30), logs(later, 31, 40), logs("0000000000000002", 35, 50)}, Policy{Last: 1}, "30 log 31-40 log 35-50",
		},
	} {
		if got := kept(Plan(c.list, c.policy)); got != c.want {
			t.Errorf("%s: %s are kept, want %s", name, got, c.want)
		}
	}
}

// TestPlanKeepsRecoveryWindow checks that every point in the recovery window stays restorable, and that older log archives can be removed
// independently of the full backups.
func TestPlanKeepsRecoveryWindow(t *testing.T) {
	const day, later = 24 * time.Hour, "0000000000000001"
	log := func(timeline string, first, last uint64, daysAgo int) Entry {
		e := logs(timeline, first, last)
		e.Modified = full(1, daysAgo).Modified
		return e
	}
	restored := func(e *Entry) { e.Timeline = later }
	week := Policy{Daily: 1, Moments: 7 * day}
	bounded := Policy{Last: 1, Weekly: 4, Moments: 2 * day, Bounded: true}
	var month []Entry // one full backup per day, and the log between them
	for i := range 28 {
		month = append(month, full(uint64(100*i+1), 27-i), log(archive.Timeline0, uint64(100*i+2), uint64(100*i+101), 27-i))
	}
	for name, c := range map[string]struct {
		list   []Entry
		policy Policy
		want   string
	}{
		"a backup by hand on the first day": {
			[]Entry{full(1, 0), log(archive.Timeline0, 2, 60, 0), full(60, 0)}, week, "1 log 2-60 60",
		},
		"a restore on the first day": {
			[]Entry{full(1, 0), log(archive.Timeline0, 2, 60, 0), full(70, 0, restored), log(later, 71, 80, 0), full(80, 0, restored)}, week,
			"1 log 2-60 70 log 71-80 80",
		},
		"weekly ones without their log": {month, bounded, "901 1601 2301 2501 log 2502-2601 log 2602-2701 2701 log 2702-2801"},
		"no more than is there":         {month[50:], Policy{Last: 1, Moments: 7 * day, Bounded: true}, "2501 log 2502-2601 log 2602-2701 2701 log 2702-2801"},
		"the log behind the oldest that stays": {
			month[48:], Policy{Daily: 4, Moments: day}, "2401 log 2402-2501 2501 log 2502-2601 2601 log 2602-2701 2701 log 2702-2801",
		},
		"begins with one that was agreed on": {
			[]Entry{full(1, 9), log(archive.Timeline0, 2, 10, 8), full(10, 8, unagreed), log(archive.Timeline0, 11, 20, 0), full(20, 0)}, bounded,
			"1 log 2-10 log 11-20 20",
		},
		"a clock that jumped": {
			[]Entry{full(1, 40), log(archive.Timeline0, 2, 10, 40), full(10, 40), log(archive.Timeline0, 11, 20, 0), full(20, 0)}, bounded,
			"1 log 2-10 10 log 11-20 20",
		},
	} {
		if got := kept(Plan(c.list, c.policy)); got != c.want {
			t.Errorf("%s: %s are kept, want %s", name, got, c.want)
		}
	}
}

// TestPlanKeepsLastBackupOfEachCluster checks that the policy applies to each cluster separately.
func TestPlanKeepsLastBackupOfEachCluster(t *testing.T) {
	a, b := full(1, 9), full(2, 8)
	b.ClusterID = "d"
	if got := kept(Plan([]Entry{a, b}, Policy{Last: 1})); got != "1 2" {
		t.Error(got)
	}
}

func TestRemoveDeletesBackupAndMark(t *testing.T) {
	b := directory(t)
	saved, err := Save(t.Context(), fake(nil, agreed, ""), b, opts())
	must(t, err)
	must(t, Mark(t.Context(), b, saved.Name, saved.Manifest, time.Now()))
	list, err := List(t.Context(), b, "", archive.Keys{})
	must(t, err)
	n, err := Remove(t.Context(), b, []Decision{{Entry: &list[0], Remove: true}})
	if err != nil || n != 1 {
		t.Errorf("%d, %v", n, err)
	}
	if left, err := b.List(t.Context(), ""); err != nil || len(left) != 0 {
		t.Errorf("left: %v, %v", left, err)
	}
}

// TestCopiedDestinationKeepsOrderAndMarks checks that a copy of a destination, whose modification times have all changed, keeps its
// verification marks. The newest backup is still the one with the highest index, even if an older one was taken with a fast clock.
func TestCopiedDestinationKeepsOrderAndMarks(t *testing.T) {
	n := startNode(t)
	from, to := directory(t), directory(t)
	o := opts()
	for _, ahead := range []time.Duration{30 * 24 * time.Hour, 0} {
		enqueue(t, n, "mail", 1)
		o.Now = func() time.Time { return time.Now().Add(ahead) }
		saved, err := Save(t.Context(), source(n), from, o)
		must(t, err)
		must(t, Mark(t.Context(), from, saved.Name, saved.Manifest, time.Now()))
	}
	objects, err := from.List(t.Context(), "")
	must(t, err)
	slices.SortFunc(objects, func(a, b bucket.Info) int { return strings.Compare(b.Name, a.Name) }) // copy the marks first
	for i, object := range objects {
		r, err := from.Open(t.Context(), object.Name)
		must(t, err)
		_, err = to.Put(t.Context(), object.Name, io.NewSectionReader(r, 0, r.Size()))
		must(t, errors.Join(err, r.Close()))
		at := time.Now().Add(time.Duration(i) * time.Second)
		must(t, os.Chtimes(filepath.Join(to.String(), filepath.FromSlash(object.Name)), at, at))
	}
	list := saves(t, to)
	if len(list) != 2 || list[0].Verified.IsZero() || list[1].Verified.IsZero() {
		t.Fatalf("%+v", list)
	}
	newest, err := Find(t.Context(), bucket.Open, to.String(), Latest, "", archive.Keys{})
	must(t, err)
	defer newest.Close()
	if newest.Name != list[1].Name || newest.Name < list[0].Name {
		t.Errorf("the newest of %s and %s is %s", list[0].Name, list[1].Name, newest.Name)
	}
	// A mark does not apply to a different backup with the same name.
	enqueue(t, n, "mail", 1)
	other, err := Save(t.Context(), source(n), directory(t), opts())
	must(t, err)
	other.Manifest.Body.SHA256 = strings.Repeat("0", 64)
	list[1].Manifest = other.Manifest
	marks, err := to.List(t.Context(), strings.TrimSuffix(markName(list[1].Name), markSuffix))
	must(t, err)
	if len(marks) != 1 || !list[1].verified(t.Context(), to, marks[0]).IsZero() {
		t.Errorf("got %d marks, want 1 that does not apply to the other backup", len(marks))
	}
}
