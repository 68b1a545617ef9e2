package task_test

import (
	"errors"
	"math"
	"testing"

	"github.com/rowlock/rowlock/task"
	"pgregory.net/rapid"
)

func TestPositionText(t *testing.T) {
	for text, want := range map[string]task.Position{
		"17": task.EndOf(17), "17.0": {Index: 17}, "18446744073709551615.7": {Index: 1<<64 - 1, Ordinal: 7},
		"17.3-1z": {Index: 17, Ordinal: 3, Mark: 71}, "17-a": {Index: 17, Ordinal: math.MaxUint32, Mark: 10},
	} {
		got, err := task.ParsePosition(text)
		if err != nil || got != want || got.String() != text {
			t.Errorf("%s: %v, %v, printed %s", text, got, err, got)
		}
	}
	for _, text := range []string{
		"", ".", "1.", ".1", "x", "1.4294967295", "-1", "1.2.3", "18446744073709551616", "1-", "1-0", "1--a", "1-a.3", "1-zzzzzzzzzzzzz",
	} {
		if got, err := task.ParsePosition(text); !errors.Is(err, task.ErrBadPosition) {
			t.Errorf("%q is %v, %v", text, got, err)
		}
	}
}

func TestPositionRoundTrips(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		want := task.Position{
			Index: rapid.Uint64().Draw(t, "index"), Ordinal: rapid.Uint32().Draw(t, "ordinal"), Mark: rapid.Int64Min(0).Draw(t, "mark"),
		}
		if got, err := task.ParsePosition(want.String()); err != nil || got != want {
			t.Fatalf("got %v, %v, want %v", got, err, want)
		}
	})
}

// TestMarksAreTheSameOnAllMembers applies a log that crosses the feature level of marks. Its members keep many events, few or none, or
// restart after every entry.
func TestMarksAreTheSameOnAllMembers(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		var members []*task.Machine
		for _, events := range []int{1024, 4, 0, 4} {
			m := task.NewMachine()
			m.KeepEvents(events, 0)
			members = append(members, m)
		}
		issued := map[uint64]task.Position{}
		for index := uint64(1); index < 20; index++ {
			entry := task.AppendHeader(nil, task.Header{Time: start + task.Time(index)})
			for range rapid.IntRange(0, 3).Draw(t, "commands") {
				var c task.Command = &task.Enqueue{Tasks: []task.NewTask{{Queue: "q"}}}
				if rapid.IntRange(0, 9).Draw(t, "command") == 9 {
					c = &task.RaiseFeatureLevel{Level: task.SupportedLevel}
				}
				entry = task.AppendCommand(entry, c)
			}
			members[3].KeepEvents(4, index-1)
			for _, m := range members {
				m.BeginEntry(index)
				if _, _, err := m.Apply(1, entry, false); err != nil {
					t.Fatal(err)
				}
			}
			issued[index] = members[2].View().Marked(task.EndOf(index))
			same(t, "has a mark", issued[index].Mark != 0, members[2].View().FeatureLevel() == task.SupportedLevel)
			for _, m := range []*task.Machine{members[0], members[1], members[3]} {
				for _, want := range issued {
					if !want.Before(m.View().OldestEvents()) {
						same(t, "position", m.View().Marked(task.EndOf(want.Index)), want)
					}
				}
			}
		}
	})
}
