package query

import (
	"errors"
	"slices"

	"github.com/rowlock/rowlock/store"
	"github.com/rowlock/rowlock/task"
)

// withoutErased removes the tasks that have been deleted but are still on disk. It also corrects
// the times of tasks that finished before a time rewind.
func (v *View) withoutErased(tasks []task.Task) []task.Task {
	for i := range tasks {
		v.CorrectFinished(&tasks[i])
	}
	return slices.DeleteFunc(tasks, func(t task.Task) bool { return v.Erased(t.ID) })
}

// historyPage collects the tasks of one read of a queue's history, up to a count and a size. The
// history has two parts: tasks that finished since the last checkpoint are in memory (addRecent),
// and older tasks are on disk (addStored).
type historyPage struct {
	view  *View
	tasks []task.Task
	left  int // how many more tasks may be read; deleted tasks that are still on disk count too
	bytes int
}

func (p *historyPage) full() bool { return p.left <= 0 || p.bytes >= task.ReadBytes }

// addStored adds tasks from disk until the page is full or read returns none. Each call of read
// must continue where the previous call ended.
func (p *historyPage) addStored(read func(disk *store.View) ([]task.Task, error)) error {
	for !p.full() {
		disk, err := p.view.openDisk()
		if err != nil {
			return err
		}
		tasks, err := read(disk)
		if err != nil || len(tasks) == 0 {
			return err
		}
		p.left -= len(tasks)
		tasks = p.view.withoutErased(tasks)
		p.bytes += task.SizeOfAll(tasks)
		if p.tasks == nil {
			p.tasks = tasks
		} else {
			p.tasks = append(p.tasks, tasks...)
		}
	}
	return nil
}

// addRecent adds a task from memory, with its payload.
func (p *historyPage) addRecent(t *task.Task) error {
	err := p.view.loadPayload(t)
	if errors.Is(err, store.ErrCorrupt) && !errors.As(err, new(*store.DamagedTasksError)) {
		damaged := task.FinishedRef{ID: t.ID, Queue: t.QueueNumber, Sequence: t.HistorySequence}
		return &store.DamagedTasksError{Tasks: []task.FinishedRef{damaged}, Err: err}
	}
	if err != nil {
		return err
	}
	p.tasks = append(p.tasks, *t)
	p.left--
	p.bytes += t.Size()
	return nil
}

// FinishedFrom returns up to limit tasks of a queue's history, oldest first, starting at sequence
// number from. It returns fewer if they reach about task.ReadBytes. The result is empty only if the
// limit sequence numbers starting at from have no task. For the next page, pass the last task's
// sequence number plus one.
func (v *View) FinishedFrom(queue uint32, from uint64, limit int) ([]task.Task, error) {
	from = max(from, v.historyWatermark(queue))
	p := historyPage{view: v, left: limit}
	err := p.addStored(func(disk *store.View) ([]task.Task, error) {
		tasks, err := disk.FinishedFrom(queue, from, p.left)
		if n := len(tasks); n > 0 {
			from = tasks[n-1].HistorySequence + 1
		}
		return tasks, err
	})
	if err != nil || p.full() {
		return p.tasks, err
	}
	recent := v.RecentFinished(queue, from, p.left)
	for i := 0; i < len(recent) && err == nil && !p.full(); i++ {
		err = p.addRecent(&recent[i])
	}
	return p.tasks, err
}

// FinishedBefore is like FinishedFrom, but returns the tasks with sequence numbers below before,
// newest first. If before is 0, it starts at the newest task. For the next page, pass the last
// task's sequence number.
func (v *View) FinishedBefore(queue uint32, before uint64, limit int) ([]task.Task, error) {
	q, ok := v.QueueByNumber(queue)
	if !ok {
		return nil, nil
	}
	if before == 0 || before > q.History.Next {
		before = q.History.Next
	}
	lowest := before // lowest sequence number in memory
	if recent := v.RecentFinished(queue, q.History.First, 1); len(recent) > 0 {
		lowest = recent[0].HistorySequence
	}
	p := historyPage{view: v, left: limit}
	for ; before > lowest && !p.full(); before-- {
		if t, ok := v.RecentFinishedAt(queue, before-1); ok {
			if err := p.addRecent(&t); err != nil {
				return nil, err
			}
		}
	}
	err := p.addStored(func(disk *store.View) ([]task.Task, error) {
		tasks, err := disk.FinishedBefore(queue, before, q.History.First, p.left)
		if n := len(tasks); n > 0 {
			before = tasks[n-1].HistorySequence
		}
		return tasks, err
	})
	return p.tasks, err
}

// SiftFinished is Sift with a sieve.
func (v *View) SiftFinished(queue uint32, before uint64, limit int, passes store.Sieve) ([]task.Task, error) {
	return v.Sift(queue, before, limit, store.Prefilter{Payload: passes})
}

// Sift is like FinishedBefore, but saves a search from decoding tasks that cannot match. Of the
// next limit tasks on disk, it returns those that f does not reject. It also returns the oldest
// task that it examined, from which the caller continues; if f has rejected that task, it lacks its
// payload. If the page starts in memory, Sift ignores f and returns every task.
func (v *View) Sift(queue uint32, before uint64, limit int, f store.Prefilter) ([]task.Task, error) {
	first := v.historyWatermark(queue)
	if recent := v.RecentFinished(queue, first, 1); before <= first || (len(recent) > 0 && recent[0].HistorySequence < before) {
		return v.FinishedBefore(queue, before, limit)
	}
	from := before - min(before-first, uint64(limit))
	p := historyPage{view: v, left: limit}
	err := p.addStored(func(disk *store.View) ([]task.Task, error) {
		if len(p.tasks) > 0 { // each read examines up to a limit of bytes, which this page does not count
			return nil, nil
		}
		tasks, err := disk.Sift(queue, from, before, f)
		if n := len(tasks); n > 0 {
			before = tasks[n-1].HistorySequence
		}
		return tasks, err
	})
	return p.tasks, err
}

// PassFinished calls visit with the headline of each task on disk in a queue's history whose
// sequence number is in [from, before), until visit returns false. The order is ascending unless
// backwards is set.
func (v *View) PassFinished(queue uint32, from, before uint64, backwards bool, visit func(sequence uint64, h task.Headline) (more bool)) error {
	return v.PassEncoded(queue, from, before, backwards, func(sequence uint64, t task.EncodedTask) bool { return visit(sequence, t.Headline) })
}

// PassEncoded is like PassFinished, but gives visit each task's stored bytes as well as its headline.
func (v *View) PassEncoded(queue uint32, from, before uint64, backwards bool, visit func(uint64, task.EncodedTask) bool) error {
	disk, err := v.openDisk()
	if err != nil {
		return err
	}
	return disk.PassEncoded(queue, max(from, v.historyWatermark(queue)), before, backwards, func(sequence uint64, h task.EncodedTask) bool {
		return v.Erased(h.ID) || visit(sequence, h)
	})
}
