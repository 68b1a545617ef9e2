package diagnosis

import (
	"github.com/rowlock/rowlock/rpc/message"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/task"
)

// isAcknowledged reports whether an operator had seen a problem. Members disagree by a few seconds
// on when a wait began, so a wait is compared with the time of the acknowledgement, which keeps it
// acknowledged under the next leader.
func (f *finding) isAcknowledged(notes *task.ScheduleNotes) bool {
	return notes.Through != 0 && f.worsenedAt <= notes.Through && f.stuckAt <= notes.Acknowledgement.At
}

// lastFailure returns when a run last failed, apart from the attempts that an acknowledgement covers.
func (x *scheduleExam) lastFailure(run task.ID, tasks *task.RunTasks) task.Time {
	if x.View.RetriesAcknowledged(x.schedule.Name, run) {
		return tasks.LastDeath
	}
	return tasks.LastFailure
}

// hasDeadlinePerAttempt reports whether the default deadline applies to each running attempt of a
// run instead of to the whole run. An operator who acknowledges a run's retries expects it to be
// late, but not to hang.
func (x *scheduleExam) hasDeadlinePerAttempt(run task.ID) bool {
	return x.schedule.Policy.Deadline == 0 && x.View.RetriesAcknowledged(x.schedule.Name, run)
}

// lateSince returns when a late run became a problem, for the comparison with an acknowledgement.
func (x *scheduleExam) lateSince(run *task.Run) task.Time {
	if x.hasDeadlinePerAttempt(run.ID) {
		return min(x.deadlineOf(run), x.notes.Through)
	}
	return x.deadlineOf(run)
}

// hungAttempt returns the start and the deadline of the newest running attempt that has passed its
// own deadline, or zeros.
func (x *scheduleExam) hungAttempt(run *period) (started, deadline task.Time) {
	if !x.hasDeadlinePerAttempt(run.ID) {
		return 0, 0
	}
	allowed := usualWait + x.tickInterval(run.Nominal)
	for _, at := range run.tasks.Starts {
		if at > started && x.now > at+allowed {
			started = at
			deadline = at + allowed
		}
	}
	return started, deadline
}

// viewNote converts a note to its API message. It returns nil if the note is unknown.
func viewNote(n *task.OperatorNote) *pb.OperatorNote {
	if n.At == 0 {
		return nil
	}
	return &pb.OperatorNote{By: n.By, Reason: n.Reason, At: message.Timestamp(n.At)}
}

// noteText completes a sentence such as "The schedule is paused" with who did that, and why.
func noteText(sentence string, n *task.OperatorNote) string {
	if n.By != "" {
		sentence += " by " + n.By
	}
	if n.Reason != "" {
		sentence += " (" + n.Reason + ")"
	}
	return sentence
}
