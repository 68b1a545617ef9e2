package diagnosis

import (
	"bytes"
	"context"
	"maps"
	"sync"
	"time"

	"github.com/rowlock/rowlock/raftfsm"
	"github.com/rowlock/rowlock/rpc/alert"
	"github.com/rowlock/rowlock/rpc/message"
	"github.com/rowlock/rowlock/rpc/node"
	"github.com/rowlock/rowlock/rpc/output"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/task"
	"github.com/rowlock/rowlock/task/filter"
)

// Watch examines all schedules for the alerts and the metrics. It implements alert.Schedules.
type Watch struct {
	Node   node.Lessor
	Output *output.Service
	Now    func() time.Time
	Waits  *Waits

	mu sync.Mutex // guards recentProblems

	// recentProblems maps a schedule's ID to the problem that was last found for it, and keeps that
	// problem for alert.ResolveDelay. Some problems, such as a failed attempt or a wait for a worker,
	// leave no record when they end. The alerts and the metrics call Examine at different times, so
	// without this map, each would miss the brief problems that only the other has found.
	recentProblems map[task.ID]finding
}

// Examine calls visit for every schedule in this member's state, in the order of their names. The
// reports do not quote the errors of tasks. alerting is set while the schedule has a problem that
// no operator has acknowledged, and for alert.ResolveDelay after the problem has ended.
func (w *Watch) Examine(
	ctx context.Context, visit func(schedule *task.Schedule, report *ScheduleReport, alerting bool),
) (err error) {
	now := w.Now()
	isRecent := func(problem *finding) bool {
		// Abs is needed because the clock may have been set back to before the problem's end.
		return problem != nil && now.Sub(time.UnixMicro(problem.endedAt)).Abs() < alert.ResolveDelay
	}

	w.mu.Lock()
	maps.DeleteFunc(w.recentProblems, func(_ task.ID, problem finding) bool {
		return !isRecent(&problem)
	})
	w.mu.Unlock()

	// The member cannot apply log entries while a view is open, so each page has a view of its own.
	after := "" // the name of the last schedule that was visited
	more := true
	workers := NewWorkers(w.Node.Sessions())
	for more && err == nil {
		err = w.Node.Read(ctx, true /* stale */, func(view *raftfsm.View) error {
			page := view.Schedules("" /* prefix */, after, ExaminedAtOnce)
			exam := NewExaminer(view, workers, now, quoteNoErrors)
			for i := range page {
				schedule := &page[i]
				report := exam.Schedule(schedule, w.Waits)
				if problem := report.problem; problem != nil {
					switch problem.verdict {
					case verdictFailing, verdictBlocked, verdictStopped:
						problem.fingerprint = exam.fingerprint(problem.task)
					}
				}

				w.carryOverProblem(schedule.ID, &report, now.UnixMicro())
				visit(schedule, &report, report.needsAttention() || isRecent(report.problem))
				after = schedule.Name
			}
			more = len(page) == ExaminedAtOnce
			return ctx.Err()
		})
	}
	return err
}

// needsAttention reports whether the schedule has a current problem that is not acknowledged.
func (r *ScheduleReport) needsAttention() bool {
	return r.GetUnhealthy() && r.GetAcknowledgement() == nil
}

// fingerprint returns a value that identifies a live task's last error, or "" if the task has none.
// The value does not reveal the error's text, so the permission to read errors is not checked.
func (e *Examiner) fingerprint(id task.ID) string {
	subject, _ := e.View.Memory.Task(id)
	if filter.LastError(&subject) == "" {
		return ""
	}
	return filter.Fingerprint(&subject).String()
}

// carryOverProblem passes a schedule's problems from one call of Examine to later ones. If the
// report has a current problem that is not acknowledged, w.recentProblems keeps it.
// Otherwise carryOverProblem adds the stored problem to the report as one that has ended, unless
// that problem has been acknowledged or the report has one that ended no earlier.
func (w *Watch) carryOverProblem(id task.ID, report *ScheduleReport, now task.Time) {
	w.mu.Lock()
	defer w.mu.Unlock()

	if report.needsAttention() {
		if w.recentProblems == nil {
			w.recentProblems = map[task.ID]finding{}
		}

		// The stored copy ends at the present time, which is the last time at which it was seen.
		problem := *report.problem
		problem.endedAt = now
		w.recentProblems[id] = problem
		return
	}

	seen, ok := w.recentProblems[id]
	if !ok || seen.isAcknowledged(&report.notes) {
		return
	}
	if report.problem == nil || report.problem.endedAt < seen.endedAt {
		report.problem = &seen
		report.latest = max(report.latest, seen.since)
	}
}

// Unhealthy returns the schedules that have a problem, or had one among their recent runs.
func (w *Watch) Unhealthy(ctx context.Context) (problems []alert.ScheduleProblem, err error) {
	err = w.Examine(ctx, func(schedule *task.Schedule, report *ScheduleReport, alerting bool) {
		problem := alert.ScheduleProblem{
			Name:         schedule.Name,
			Through:      report.notes.Through,
			Acknowledged: report.GetAcknowledgement() != nil && !alerting,
		}
		if note := report.GetAcknowledgement(); note != nil {
			problem.Acknowledgement = &alert.Acknowledgement{
				By:      note.GetBy(),
				Reason:  note.GetReason(),
				Problem: report.acknowledgedReason,
			}
		}

		if found := report.problem; found != nil {
			problem.Verdict = found.verdict
			problem.Reason = found.reason
			problem.Queues = schedule.Queues()
			problem.Latest = report.latest
			problem.Until = found.endedAt
			problem.Fingerprint = found.fingerprint
			if found.task != 0 {
				problem.TaskID = found.task.String()
			}
		}

		if report.problem != nil || problem.Acknowledged {
			problems = append(problems, problem)
		}
	})
	return problems, err
}

const (
	// evidenceBytes limits the output that Evidence returns.
	evidenceBytes = 4 << 10
	// encryptedMark starts the data that a worker has encrypted with a payload key; see
	// client/keyring.
	encryptedMark = "\xf5rowlock"
)

// Evidence returns the summary of a task's last error, and the end of its last lease's output.
func (w *Watch) Evidence(ctx context.Context, taskID string) (lastError, text string) {
	id, err := message.TaskID("id", taskID)
	if err != nil {
		return "", ""
	}

	// Errors are ignored, so that the notification is sent with whatever can be read.
	_ = w.Node.Read(ctx, true /* stale */, func(view *raftfsm.View) error {
		subject, err := view.PeekTask(id)
		lastError = filter.ErrorSummary(filter.LastError(&subject))
		return err
	})
	req := &pb.GetOutputRequest{Id: taskID, Last: true, LimitBytes: evidenceBytes}
	resp, _ := w.Output.GetOutput(ctx, req)

	// The fencing token identifies the lease that wrote a chunk. Only the last lease's chunks are
	// kept.
	var data []byte
	chunks := resp.GetChunks()
	for _, chunk := range chunks {
		if bytes.HasPrefix(chunk.GetData(), []byte(encryptedMark)) {
			return lastError, "(encrypted)"
		}
		ofLastLease := chunk.GetToken() == chunks[len(chunks)-1].GetToken()
		if ofLastLease {
			data = append(data, chunk.GetData()...)
		}
	}
	return lastError, string(data[max(0, len(data)-evidenceBytes):])
}
