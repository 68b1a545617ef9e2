package task_test

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"

	"github.com/rowlock/rowlock/task"
)

// journalCopy is a worker's cached copy of a journal.
type journalCopy struct {
	version []byte
	entries map[uint32]task.JournalEntry
}

// update reads the changes in pages of the given size, and returns how many entries it read.
func (c *journalCopy) update(m *task.Machine, id task.ID, pageBytes int) (read int) {
	page := m.View().JournalChanges(id, c.version, 0, pageBytes)
	next := journalCopy{page.Version, map[uint32]task.JournalEntry{}}
	for number, e := range c.entries {
		if slices.ContainsFunc(page.Unchanged, func(r task.NumberRange) bool { return r.First <= number && number <= r.Last }) {
			next.entries[number] = e
		}
	}
	for {
		for _, e := range page.Entries {
			next.entries[e.Number] = e
		}
		if read += len(page.Entries); !page.More {
			*c = next
			return read
		}
		page = m.View().JournalChanges(id, c.version, page.Entries[len(page.Entries)-1].Number, pageBytes)
	}
}

func (c *journalCopy) check(t *testing.T, m *task.Machine, id task.ID) {
	t.Helper()
	var whole journalCopy
	whole.update(m, id, 1<<30)
	if !reflect.DeepEqual(c.entries, whole.entries) {
		t.Fatalf("the updated copy has %v, want %v", c.entries, whole.entries)
	}
}

func TestJournalCopiesFollowAnyChange(t *testing.T) {
	t.Parallel()
	for seed := range uint64(10) {
		random := rand.New(rand.NewPCG(seed, 0))
		s := newStepping(t)
		l := s.begin(task.NewTask{})
		copies := make([]journalCopy, 3)
		for range 150 {
			name, c := fmt.Sprint(random.IntN(60)), &copies[random.IntN(len(copies))]
			switch numbers := slices.Sorted(maps.Keys(c.entries)); random.IntN(8) {
			case 0:
				s.try(l, waitWrite(name, 0))
			case 1:
				s.signal(l.ID, name, "payload")
			case 2:
				s.try(l, task.JournalWrite{Kind: task.EntryCheckpoint, Name: "cursor", Value: []byte(name)})
			case 3:
				if len(numbers) > 0 {
					s.try(l, task.JournalWrite{Forget: []uint32{numbers[random.IntN(len(numbers))]}})
				}
			case 4:
				s.finish(l, task.OutcomeRelease, "")
				s.apply(&task.Rewind{ID: l.ID, Name: fmt.Sprint(random.IntN(600))})
				l = s.next()
			default:
				s.try(l, stepWrite(name, fmt.Sprint(random.Int())))
			}
			c.update(s.machine(), l.ID, 200+random.IntN(1000))
			c.check(t, s.machine(), l.ID)
		}
	}
}

func TestResumesReadEachEntryAFewTimes(t *testing.T) {
	t.Parallel()
	const turns = 500
	s := newStepping(t)
	l := s.begin(task.NewTask{})
	var c journalCopy
	read := 0
	for turn := range turns {
		s.do(&task.WriteJournal{Writes: []task.JournalWrite{
			{ID: l.ID, Token: l.Token, Kind: task.EntryStep, Name: fmt.Sprint("turn/", turn), Value: []byte("reply")},
			{ID: l.ID, Token: l.Token, Kind: task.EntryCheckpoint, Name: "cursor", Value: fmt.Append(nil, turn)},
		}})
		read += c.update(s.machine(), l.ID, 1<<20)
	}
	c.check(t, s.machine(), l.ID)
	if read > 3*turns {
		t.Errorf("%d resumes read %d entries, want at most %d", turns, read, 3*turns)
	}
}

func TestMalformedJournalVersionOmitsNothing(t *testing.T) {
	t.Parallel()
	s := newStepping(t)
	l := s.begin(task.NewTask{})
	for i := range 5 {
		s.write(l, stepWrite(fmt.Sprint(i), "value"))
	}
	random := rand.NewChaCha8([32]byte{})
	for size := range 500 {
		version := make([]byte, size)
		_, _ = random.Read(version)
		same(t, fmt.Sprintf("entries since %x", version), len(s.view().JournalChanges(l.ID, version, 0, 1<<20).Entries), 5)
	}
}

func TestLeaseOmitsALargeJournalOnlyForWorkersThatKeepCopies(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		confirms    bool
		bytes, want int
	}{{true, 1 << 10, 1}, {true, 100 << 10, 0}, {false, 100 << 10, 1}} {
		s := newStepping(t)
		s.apply(&task.RaiseFeatureLevel{Level: task.LevelJournalVersions})
		l := s.begin(task.NewTask{})
		s.write(l, task.JournalWrite{Kind: task.EntryStep, Name: "a", Value: make([]byte, c.bytes), ConfirmsFailures: c.confirms})
		s.finish(l, task.OutcomeRelease, "")
		page := s.next().Journal
		same(t, fmt.Sprintf("entries in the lease with %+v", c), len(page.Entries), c.want)
		same(t, fmt.Sprintf("more with %+v", c), page.More, c.want == 0)
	}
}
