package task_test

import (
	"testing"

	"github.com/rowlock/rowlock/task"
)

// oneLease is a machine with one leased task.
type oneLease struct {
	*direct
	id      task.ID
	token   uint64
	session uint64
}

func newOneLease(t *testing.T, level uint32, maxDeaths uint8, local bool) *oneLease {
	l := &oneLease{direct: newDirect(t)}
	l.do(&task.RaiseFeatureLevel{Level: level})
	l.id = l.add(task.NewTask{Queue: "q", Kind: "a", MaxWorkerDeaths: maxDeaths})
	open := &task.OpenSession{Worker: "w", Queues: []task.QueueWeight{{Queue: "q", Weight: 1}}, Local: local}
	l.session = uint64(l.do(open)[0].Items[0].ID)
	l.token = l.do(&task.Lease{Session: l.session, Max: 1})[0].Leased[0].Token
	return l
}

func (l *oneLease) recordStart() {
	l.do(&task.RecordStarts{Session: l.session, Tokens: []uint64{l.token}})
	l.reload()
}

// interruptions are the ways to end a lease without an outcome from its handler.
var interruptions = map[string]func(*oneLease){
	"release":    func(l *oneLease) { l.end(l.id, task.OutcomeRelease, 0) },
	"lost lease": func(l *oneLease) { l.end(l.id, task.OutcomeLost, 0) },
	"close":      func(l *oneLease) { l.do(&task.CloseSession{Session: l.session}) },
	"reset":      func(l *oneLease) { l.do(&task.Reset{IDs: []task.ID{l.id}}) },
	"quiet reset": func(l *oneLease) {
		l.do(&task.ResetQuiet{IDs: []task.ID{l.id}, Before: l.clock + hour})
	},
	"restore": func(l *oneLease) {
		same(l.t, "error", l.machine().PrepareRestore(task.Restoration{Now: l.clock}), nil)
	},
}

func TestOneDeathTaskStartsOnce(t *testing.T) {
	for name, interrupt := range interruptions {
		t.Run(name, func(t *testing.T) {
			l := newOneLease(t, task.SupportedLevel, 1, false)
			l.recordStart()
			interrupt(l)
			l.reload()
			l.checkInvariants()

			got := l.get(l.id)
			same(t, "state, reason and deaths", []any{got.State, got.Reason, got.WorkerDeaths},
				[]any{task.DeadLetter, task.ReasonPoison, uint8(1)})
		})
	}
}

func TestInterruptedTasksThatMayRepeat(t *testing.T) {
	for _, tt := range []struct {
		name      string
		level     uint32
		maxDeaths uint8
		started   bool
	}{
		{"a long task that allows two deaths", task.SupportedLevel, 2, true},
		{"a prefetched task", task.SupportedLevel, 1, false},
		{"level 13", 13, 1, true},
	} {
		for name, interrupt := range interruptions {
			t.Run(tt.name+"/"+name, func(t *testing.T) {
				l := newOneLease(t, tt.level, tt.maxDeaths, true)
				if tt.started {
					l.recordStart()
				}
				interrupt(l)

				got := l.get(l.id)
				same(t, "state and deaths", []any{got.State, got.WorkerDeaths}, []any{task.Pending, uint8(0)})
			})
		}
	}
}

func TestOneDeathTaskMayAskToRunAgain(t *testing.T) {
	for name, kind := range map[string]task.OutcomeKind{"snooze": task.OutcomeSnooze, "unstarted": task.OutcomeUnstarted} {
		l := newOneLease(t, task.SupportedLevel, 1, false)
		l.recordStart()
		l.end(l.id, kind, 0)
		same(t, "state after "+name, l.state(l.id), task.Pending)
	}
}

func TestCloseSessionListsItsDeadLetters(t *testing.T) {
	l := newOneLease(t, task.SupportedLevel, 1, false)
	l.recordStart()
	l.add(task.NewTask{Queue: "q", Kind: "a"})
	l.do(&task.Lease{Session: l.session, Max: 1})

	result := l.do(&task.CloseSession{Session: l.session})[0]
	same(t, "items", result.Items, []task.Item{{ID: l.id, State: task.DeadLetter}})
}

// TestStoppingHostKeepsOneDeathStarts forgets the starts of a local session, as a server does when
// it stops gracefully.
func TestStoppingHostKeepsOneDeathStarts(t *testing.T) {
	for maxDeaths, want := range map[uint8]uint8{1: 1, 2: 0} {
		l := newOneLease(t, task.SupportedLevel, maxDeaths, true)
		l.recordStart()
		l.do(&task.RecordStarts{Session: l.session})
		l.do(&task.ExpireSessions{Term: 1, Sessions: []task.Expiry{{Session: l.session}}})
		same(t, "worker deaths", l.get(l.id).WorkerDeaths, want)
	}
}
