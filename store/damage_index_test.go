package store

import (
	"bytes"
	"errors"
	"fmt"
	"math"
	"os"
	"regexp"
	"strings"
	"testing"

	"go.etcd.io/bbolt"

	"github.com/rowlock/rowlock/task"
)

// finishedStore returns a driver whose queue 1 has the given number of chunks, each with three
// finished tasks, and whose queue 2 has three live tasks for each chunk.
func finishedStore(t *testing.T, chunks int) (d *driver, finished, live []task.ID) {
	t.Helper()
	d = &driver{t: t, m: task.NewMachine(), s: openTest(t, t.TempDir())}
	d.apply(&task.RaiseFeatureLevel{Level: task.SupportedLevel})
	session := uint64(d.apply(&task.OpenSession{Worker: "w", Queues: []task.QueueWeight{{Queue: "mail", Weight: 1}}}).Items[0].ID)
	for range chunks {
		var outcomes []task.Outcome
		for range 3 {
			n := len(finished)
			items := d.apply(&task.Enqueue{Tasks: []task.NewTask{
				{Queue: "mail", Payload: fmt.Appendf(nil, "payload %d.%2000s", n, "")}, {Queue: "later", Payload: make([]byte, 2000)},
			}}).Items
			l := d.apply(&task.Lease{Session: session, Max: 1}).Leased[0]
			outcomes = append(outcomes, task.Outcome{ID: l.ID, Token: l.Token, Kind: task.OutcomeComplete, Data: fmt.Appendf(nil, "result %d.", n)})
			finished = append(finished, items[0].ID)
			live = append(live, items[1].ID)
		}
		d.apply(&task.Finish{Outcomes: outcomes})
		d.checkpoint(0)
	}
	return d, finished, live
}

// readAll reads the tasks of finishedStore in every way. It fails the test if a read misses a task
// without ErrCorrupt, and returns the number of reads that failed.
func readAll(t *testing.T, s *Store, fault string, finished, live []task.ID) (failed int) {
	t.Helper()
	v := viewTest(t, s)
	defer v.Close()
	judge := func(read string, complete bool, err error) {
		t.Helper()
		if errors.Is(err, ErrCorrupt) {
			failed++
		} else if err != nil || !complete {
			t.Fatalf("%s: %s misses a task, with the error %v", fault, read, err)
		}
	}
	for _, id := range finished {
		_, ok, err := v.Finished(id)
		judge("Finished", ok, err)
	}
	for _, id := range live {
		_, err := v.Payload(id)
		judge("Payload", true, err)
	}
	tasks, err := v.FinishedFrom(1, 0, 1000)
	judge("FinishedFrom", len(tasks) == len(finished), err)
	tasks, err = v.FinishedBefore(1, math.MaxUint64, 0, 1000)
	judge("FinishedBefore", len(tasks) == len(finished), err)
	return failed
}

// TestDamagedIndexHidesNoTask flips bits in the keys and the counts of pages while the file is open.
func TestDamagedIndexHidesNoTask(t *testing.T) {
	d, finished, live := finishedStore(t, 6)
	data, err := os.ReadFile(d.s.dir.State())
	must(t, err)
	f, err := os.OpenFile(d.s.dir.State(), os.O_RDWR, 0)
	must(t, err)
	defer f.Close()

	var places []int
	v := viewTest(t, d.s)
	for _, bucket := range []string{bucketHistoryID, bucketHistory, bucketTask} {
		must(t, v.tx.Bucket([]byte(bucket)).ForEach(func(key, _ []byte) error {
			for from := 2 * statePage; ; from++ { // behind the meta pages
				n := bytes.Index(data[from:v.Size()], key)
				if n < 0 {
					return nil
				}
				from += n
				places = append(places, from, from+3, from+7, from+len(key)-1)
			}
		}))
	}
	for page := 2 * statePage; page < int(v.Size()); page += statePage {
		places = append(places, page+10)
	}
	v.Close()

	failed := 0
	for i, at := range places {
		_, err := f.WriteAt([]byte{data[at] ^ 1<<(i%3)}, int64(at))
		must(t, err)
		if v, err := d.s.View(); err == nil {
			v.Close()
			failed += readAll(t, d.s, fmt.Sprint("byte ", at), finished, live)
		}
		_, err = f.WriteAt(data[at:at+1], int64(at))
		must(t, err)
	}
	if failed == 0 || readAll(t, d.s, "no damage", finished, live) > 0 {
		t.Errorf("%d reads of damaged files failed, want some, and none of the intact file", failed)
	}
}

func TestMissingEndOfAHistoryIsReported(t *testing.T) {
	for _, sequence := range []uint64{1, 7} {
		d, finished, _ := finishedStore(t, 3)
		must(t, d.s.handle.db.Update(func(tx *bbolt.Tx) error {
			key := historyKey(1, sequence)
			return tx.Bucket([]byte(bucketHistory)).Delete(key[:])
		}))
		readAll(t, d.s, fmt.Sprint("without chunk ", sequence), finished, nil)
	}
}

// TestDeletingDamagedTasksHealsTheHistory follows the advice of a list's error.
func TestDeletingDamagedTasksHealsTheHistory(t *testing.T) {
	for text, lost := range map[string]int{"payload 4.": 1, "result 1.": 3, "result 4.": 3, "result 8.": 3} {
		d, finished, _ := finishedStore(t, 3)
		d.s = rot(t, d.s, text)
		v := viewTest(t, d.s)
		_, err := v.FinishedFrom(1, 0, 100)
		v.Close()
		advice := regexp.MustCompile(`'rowlock task delete ([^']+)'`).FindStringSubmatch(fmt.Sprint(err))
		if !errors.Is(err, ErrCorrupt) || advice == nil {
			t.Fatalf("%s: got %v, want ErrCorrupt with a remedy", text, err)
		}

		var refs []task.FinishedRef
		var rest []task.ID
		for i, id := range finished {
			if strings.Contains(advice[1], id.String()) {
				refs = append(refs, task.FinishedRef{ID: id, Queue: 1, Sequence: uint64(i + 1)})
			} else {
				rest = append(rest, id)
			}
		}
		d.apply(&task.DeleteFinished{Refs: refs})
		d.checkpoint(0)
		if len(refs) != lost || readAll(t, d.s, text, rest, nil) > 0 {
			t.Errorf("%s: reads fail after deleting %d tasks, want none to fail after %d", text, len(refs), lost)
		}

		_, err = d.s.Vacuum(t.Context(), VacuumOptions{BytesPerSecond: 1 << 40})
		must(t, errors.Join(err, d.s.Close()))
		if report, err := CheckImage(t.Context(), d.s.dir.State(), CheckOptions{}); err != nil || !report.Sound() {
			t.Errorf("%s: after a vacuum, the check finds %+v, %v", text, report, err)
		}
	}
}
