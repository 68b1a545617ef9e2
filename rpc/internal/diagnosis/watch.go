package diagnosis

import (
	"bytes"
	"context"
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

// ExamineSchedules calls visit for every schedule in this member's state, by name, with an Examiner that quotes no errors.
func ExamineSchedules(ctx context.Context, n node.Lessor, now time.Time, visit func(*Examiner, *task.Schedule)) (err error) {
	for after, more := "", true; more && err == nil; {
		err = n.Read(ctx, true, func(v *raftfsm.View) error {
			page, exam := v.Schedules("", after, ExaminedAtOnce), NewExaminer(v, n.Sessions(), now, func(string) bool { return false })
			for i := range page {
				visit(exam, &page[i])
				after = page[i].Name
			}
			more = len(page) == ExaminedAtOnce
			return ctx.Err()
		})
	}
	return err
}

// Watch implements alert.Schedules.
type Watch struct {
	Node   node.Lessor
	Output *output.Service
	Now    func() time.Time
	Waits  *Waits
}

// Unhealthy returns the schedules that have a problem, or had one among their recent runs.
func (w Watch) Unhealthy(ctx context.Context) (problems []alert.ScheduleProblem, err error) {
	err = ExamineSchedules(ctx, w.Node, w.Now(), func(e *Examiner, s *task.Schedule) {
		report := e.Schedule(s, w.Waits)
		if f := report.problem; f != nil {
			p := alert.ScheduleProblem{Name: s.Name, Verdict: f.verdict, Reason: f.reason, Queues: s.Queues(), Latest: report.latest, Until: f.until}
			if f.task != 0 {
				p.TaskID = f.task.String()
			}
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
func (w Watch) Evidence(ctx context.Context, taskID string) (lastError, text string) {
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
