package diagnosis

import (
	"github.com/rowlock/rowlock/rpc/message"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/task"
)

// isAcknowledged reports whether an operator had seen a problem. Members disagree by a few seconds on when a wait began, so a wait is
// compared with the time of the acknowledgement, which keeps it acknowledged under the next leader.
func (f *finding) isAcknowledged(notes *task.ScheduleNotes) bool {
	return notes.Through != 0 && f.began <= notes.Through && f.stuckAt <= notes.Acknowledgement.At
}

// lastFailure returns when a run last failed, apart from the attempts that an acknowledgement covers.
func (x *scheduleExam) lastFailure(run task.ID, tasks *task.RunTasks) task.Time {
	if x.RetriesAcknowledged(x.of.Name, run) {
		return tasks.LastDeath
	}
	return tasks.LastFailure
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
