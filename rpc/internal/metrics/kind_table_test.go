package metrics

import (
	"fmt"
	"testing"

	"github.com/rowlock/rowlock/task"
)

func TestKindTableIsBounded(t *testing.T) {
	table := newKindTable(DefaultLabels)
	complete := func(queue, kind string, at task.Time) (named bool) {
		c := &task.TallyCount{Queue: queue, Kind: kind, Step: at, Completed: 1}
		c.RunTime.Buckets[0] = 1
		table.add(c)
		_, named = table.rows[kindLabels{queue, kind}]
		return named
	}
	for i := range 1000 {
		if named := complete("noisy", fmt.Sprint(i), 0); named != (i < DefaultLabels) {
			t.Fatalf("kind %d has a label: %t", i, named)
		}
	}
	if !complete("quiet", "mail", 0) {
		t.Error("the kinds of one queue have taken all labels")
	}
	for i := range 1000 {
		complete(fmt.Sprint("tenant-", i), "mail", 0)
	}
	var total uint64
	for _, row := range table.rows {
		total += row.completed
	}
	if len(table.rows) != 251 || total != 2001 {
		t.Errorf("got %d rows with %d attempts, want 251 with 2001", len(table.rows), total)
	}

	complete("quiet", "mail", task.TallyStep)
	if complete("noisy", "new", kindIdleAfter-task.TallyStep) || !complete("noisy", "new", kindIdleAfter) {
		t.Error("want a label for a new kind as soon as others are idle, and no sooner")
	}
	if got := table.rows[kindLabels{"quiet", "mail"}].completed; got != 2 || len(table.namedIn) != 2 {
		t.Errorf("got the count %d for an active kind and the queues %v, want 2 and two queues", got, table.namedIn)
	}
}
