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

	mu sync.Mutex
	// seen has, by schedule, the problem that was found last, for alert.ResolveDelay. A failed
	// attempt or a wait leaves no record when it ends, so without this, the alerts and the metrics
	// would each miss the brief problems that only the other has seen.
	seen map[task.ID]finding
}

// Examine calls visit for every schedule in this member's state, by name, with a report that quotes
// no errors. alerting is set while the schedule is unhealthy, and for alert.ResolveDelay
// afterwards. A problem that is acknowledged does not count.
func (w *Watch) Examine(ctx context.Context, visit func(s *task.Schedule, r *ScheduleReport, alerting bool)) (err error) {
	now := w.Now()
	recent := func(f *finding) bool { return f != nil && now.Sub(time.UnixMicro(f.until)).Abs() < alert.ResolveDelay } // time can be rewound
	w.mu.Lock()
	maps.DeleteFunc(w.seen, func(_ task.ID, f finding) bool { return !recent(&f) })
	w.mu.Unlock()
	for after, more := "", true; more && err == nil; {
		err = w.Node.Read(ctx, true, func(v *raftfsm.View) error {
			page, exam := v.Schedules("", after, ExaminedAtOnce), NewExaminer(v, w.Node.Sessions(), now, func(string) bool { return false })
			for i := range page {
				report := exam.Schedule(&page[i], w.Waits)
				if f := report.problem; f != nil && (f.verdict == verdictFailing || f.verdict == verdictBlocked || f.verdict == verdictStopped) {
					f.fingerprint = exam.fingerprint(f.task)
				}
				w.share(page[i].ID, &report, now.UnixMicro())
				visit(&page[i], &report, report.needsAttention() || recent(report.problem))
				after = page[i].Name
			}
			more = len(page) == ExaminedAtOnce
			return ctx.Err()
		})
	}
	return err
}

func (r *ScheduleReport) needsAttention() bool {
	return r.GetUnhealthy() && r.GetAcknowledgement() == nil
}

// fingerprint returns the fingerprint of a live task's last error, or "". It reveals nothing of the
// error, so it needs no permission.
func (e *Examiner) fingerprint(id task.ID) string {
	t, _ := e.View.Machine.Task(id)
	if filter.LastError(&t) == "" {
		return ""
	}
	return filter.Fingerprint(&t).String()
}

// share remembers a report's current problem, or else adds the remembered problem to the report as
// one that has ended.
func (w *Watch) share(id task.ID, r *ScheduleReport, now task.Time) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if r.needsAttention() {
		if w.seen == nil {
			w.seen = map[task.ID]finding{}
		}
		f := *r.problem
		f.until = now
		w.seen[id] = f
	} else if f, ok := w.seen[id]; ok && !f.isAcknowledged(&r.notes) && (r.problem == nil || r.problem.until < f.until) {
		r.problem, r.latest = &f, max(r.latest, f.since)
	}
}

// Unhealthy returns the schedules that have a problem, or had one among their recent runs.
func (w *Watch) Unhealthy(ctx context.Context) (problems []alert.ScheduleProblem, err error) {
	err = w.Examine(ctx, func(s *task.Schedule, r *ScheduleReport, alerting bool) {
		p := alert.ScheduleProblem{Name: s.Name, Through: r.notes.Through, Acknowledged: r.GetAcknowledgement() != nil && !alerting}
		if note := r.GetAcknowledgement(); note != nil {
			p.Acknowledgement = &alert.Acknowledgement{By: note.GetBy(), Reason: note.GetReason(), Problem: r.acknowledged}
		}
		if f := r.problem; f != nil {
			p.Verdict = f.verdict
			p.Reason = f.reason
			p.Queues = s.Queues()
			p.Latest = r.latest
			p.Until = f.until
			p.Fingerprint = f.fingerprint
			if f.task != 0 {
				p.TaskID = f.task.String()
			}
		}
		if r.problem != nil || p.Acknowledged {
			problems = append(problems, p)
		}
	})
	return problems, err
}

const (
	evidenceBytes = 4 << 10
	// encryptedMark starts the data that a worker has encrypted with a payload key; see client/keyring.
	encryptedMark = "\xf5rowlock"
)

// Evidence returns the summary of a task's last error, and the end of its last lease's output.
func (w *Watch) Evidence(ctx context.Context, taskID string) (lastError, text string) {
	id, err := message.TaskID("id", taskID)
	if err != nil {
		return "", ""
	}
	_ = w.Node.Read(ctx, true, func(v *raftfsm.View) error { // the notification is sent with whatever can be read
		t, err := v.PeekTask(id)
		lastError = filter.ErrorSummary(filter.LastError(&t))
		return err
	})
	resp, _ := w.Output.GetOutput(ctx, &pb.GetOutputRequest{Id: taskID, Last: true, LimitBytes: evidenceBytes})
	var data []byte
	chunks := resp.GetChunks()
	for _, c := range chunks {
		if bytes.HasPrefix(c.GetData(), []byte(encryptedMark)) {
			return lastError, "(encrypted)"
		}
		if c.GetToken() == chunks[len(chunks)-1].GetToken() {
			data = append(data, c.GetData()...)
		}
	}
	return lastError, string(data[max(0, len(data)-evidenceBytes):])
}
