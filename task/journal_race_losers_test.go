package task_test

import (
	"fmt"
	"testing"

	"github.com/rowlock/rowlock/task"
)

// The journal of a cluster that is held at level 13 fills up. After the upgrade, the write that was
// refused makes room for itself.
func TestRacesThatKeepTheirLosers(t *testing.T) {
	t.Parallel()
	const count = 1000
	s := newStepping(t)
	s.apply(&task.RaiseFeatureLevel{Level: 13})
	l := s.begin(task.NewTask{})

	var timers, races []task.JournalWrite
	var numbers []uint32
	for i := range count {
		timers = append(timers, task.JournalWrite{ID: l.ID, Token: l.Token, Kind: task.EntrySleep, Name: fmt.Sprint("page/", i)})
		numbers = append(numbers, uint32(i+1))
	}
	for i := range count {
		races = append(races, task.JournalWrite{
			ID: l.ID, Token: l.Token, Kind: task.EntryRace, Name: fmt.Sprint("next/", i), Candidates: numbers[i:], Keep: true,
		})
	}
	s.apply(&task.WriteJournal{Writes: timers})
	for _, race := range races {
		if s.do(&task.WriteJournal{Writes: []task.JournalWrite{race}})[0].Items[0].Code == task.JournalFull {
			break
		}
	}
	_, code := s.try(l, races[count/2])
	same(t, "a race in the middle, at level 13", code, task.Existing)
	_, code = s.try(l, races[count*3/4])
	same(t, "a later race", code, task.JournalFull)

	s.apply(&task.RaiseFeatureLevel{Level: task.SupportedLevel})
	result := s.apply(&task.WriteJournal{Writes: races})
	for i, race := range result.Written {
		same(t, "candidates in the result of "+race.Name, len(result.Notes[i].Candidates), 1)
		same(t, "winner of "+race.Name, result.Notes[i].Candidates[0].Name, fmt.Sprint("page/", i))
	}
	page, _ := s.view().Journal(l.ID, 0, 1<<30)
	same(t, "entries", len(page.Entries), 2*count)
	for i, race := range page.Entries[count:] {
		same(t, "candidates of "+race.Name, race.Candidates, numbers[i:i+1])
	}
}
