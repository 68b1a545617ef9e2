package work

import (
	"time"

	"github.com/rowlock/rowlock/internal/base/excerpt"
	"github.com/rowlock/rowlock/rpc/fault"
	"github.com/rowlock/rowlock/rpc/message"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/task"
)

// This file records the progress reports that arrive on a Work stream (stream.go). A report is a
// percentage and a message from the handler of a running task, and names its lease by the lease's
// token. Reports are buffered and proposed together. Unlike outcomes, they are not acknowledged.

// progressInterval is how often a worker's progress reports are proposed. Only the newest
// report of each task is kept in between, so the load on the log does not depend on how
// often handlers report.
const progressInterval = time.Second

// bufferProgress keeps progress reports until the next call to recordProgress.
func (w *workStream) bufferProgress(list []*pb.LeaseProgress) error {
	w.mu.Lock()
	defer w.mu.Unlock()

	for _, p := range list {
		item, err := progressItem(p)
		if err != nil {
			return err
		}

		if w.progress == nil { // the first report of an interval
			w.progress = map[uint64]task.ProgressItem{}
			time.AfterFunc(progressInterval, w.recordProgress)
		}
		// The tokens have not been checked, so limit the map to the number of leases that a
		// worker can hold.
		_, known := w.progress[item.Token]
		if known || len(w.progress) < message.MaxHeld {
			w.progress[item.Token] = item
		}
	}
	return nil
}

// progressItem validates and converts a progress report.
func progressItem(report *pb.LeaseProgress) (task.ProgressItem, error) {
	id, err := message.TaskID("progress.task_id", report.GetTaskId())
	if err != nil {
		return task.ProgressItem{}, err
	}
	percent := report.GetPercent()
	if percent > 100 {
		return task.ProgressItem{}, fault.Invalid(
			"progress.percent must be 0 to 100, not %d", percent)
	}

	return task.ProgressItem{
		ID:      id,
		Token:   report.GetToken(),
		Percent: uint8(percent),
		Message: excerpt.Head(report.GetMessage(), message.MaxProgressText),
	}, nil
}

// recordProgress proposes the buffered progress reports. It runs on a timer's goroutine,
// progressInterval after the first of them arrived.
func (w *workStream) recordProgress() {
	w.mu.Lock()
	reports := w.progress
	w.progress = nil
	w.mu.Unlock()

	if len(reports) > 0 {
		w.svc.recordProgress(w.session, reports)
	}
}
