package workertest

import (
	"context"
	"errors"
	"fmt"
	"math"
	"time"

	"google.golang.org/grpc/codes"

	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/task"
)

// The queues of the task and of the tasks that stand in for its children.
const (
	ownQueue   = "own"
	childQueue = "children"
)

// machine is the servers' state machine with one task, so that its journal follows the servers' own
// rules.
//
// Invariant: between calls, the task is leased unless it has been cancelled. A test can therefore
// run a handler in any situation.
type machine struct {
	*task.Machine
	start     time.Time
	elapsed   time.Duration
	id        task.ID
	lease     task.Leased
	delivered bool // a graceful cancellation

	own, children uint64                  // sessions
	childLeases   map[task.ID]task.Leased // of the children that are running
	last          task.JournalPage        // the journal before the latest command that could cancel the task
}

func newMachine(start time.Time) *machine {
	m := &machine{Machine: task.NewMachine(), start: start, childLeases: map[task.ID]task.Leased{}}
	m.apply(&task.RaiseFeatureLevel{Level: task.SupportedLevel})
	session := func(queue string) uint64 {
		return uint64(m.apply(&task.OpenSession{Worker: "workertest", Queues: []task.QueueWeight{{Queue: queue, Weight: 1}}}).Items[0].ID)
	}
	m.id = m.apply(&task.Enqueue{Tasks: []task.NewTask{{Queue: ownQueue, Kind: "test", MaxAttempts: math.MaxUint16}}}).Items[0].ID
	m.own = session(ownQueue)
	m.children = session(childQueue)
	m.leaseAll()
	// The task starts with one failure, so that progress shows as a reset of the count; see
	// Journal.attemptsLeft.
	m.report(task.Outcome{Kind: task.OutcomeFail}, &task.Reschedule{ID: m.id, Priority: task.KeepPriority})
	return m
}

func (m *machine) now() task.Time { return m.start.UnixMicro() + m.elapsed.Microseconds() }

func (m *machine) apply(c task.Command) task.Result {
	results, _, err := m.Apply(1, task.AppendCommand(task.AppendHeader(nil, task.Header{Time: m.now()}), c), true)
	if err != nil {
		panic(fmt.Sprintf("workertest: the state machine can't apply %T: %v", c, err))
	}
	return results[0]
}

// leaseAll leases the task and its children, as far as they are pending.
func (m *machine) leaseAll() {
	for _, l := range m.apply(&task.Lease{Session: m.own, Max: 1}).Leased {
		m.lease = l
	}
	for more := true; more; {
		leased := m.apply(&task.Lease{Session: m.children, Max: 1000}).Leased
		for _, l := range leased {
			m.childLeases[l.ID] = l
		}
		more = len(leased) > 0
	}
}

func (m *machine) live() bool { return m.View().LiveState(m.id) != task.None }

// report ends the lease, applies commands to the task while it has none, and leases it again.
func (m *machine) report(o task.Outcome, then ...task.Command) (last task.Result) {
	m.last = m.page()
	o.ID = m.id
	o.Token = m.lease.Token
	last = m.apply(&task.Finish{Outcomes: []task.Outcome{o}})
	for _, c := range then {
		last = m.apply(c)
	}
	m.leaseAll()
	return last
}

// yield is a suspension that ends at once. Unlike a release, it leaves provisional failures as they
// are.
var yield = task.Outcome{Kind: task.OutcomeSuspend, Await: []uint32{math.MaxUint32}}

// page returns the whole journal, including unreceived messages.
func (m *machine) page() task.JournalPage {
	if page, live := m.View().Journal(m.id, 0, math.MaxInt); live {
		return page
	}
	return m.last
}

// readyAt returns when a suspension ends unless something else happens first, or math.MaxInt64.
func (m *machine) readyAt(s *pb.Suspension) task.Time {
	entries := map[uint32]*task.JournalEntry{}
	page := m.page()
	for i := range page.Entries {
		entries[page.Entries[i].Number] = &page.Entries[i]
	}
	var end func(e *task.JournalEntry) task.Time
	end = func(e *task.JournalEntry) task.Time {
		if e == nil || e.State != task.EntryPending {
			return 0
		}
		at := task.Time(math.MaxInt64)
		if e.Deadline != 0 {
			at = e.Deadline
		}
		for _, number := range e.Candidates {
			if c := entries[number]; c != nil && c.State != task.EntryCancelled {
				at = min(at, end(c))
			}
		}
		return at
	}
	first := task.Time(math.MaxInt64)
	all := task.Time(0)
	for _, number := range s.GetEntries() {
		first = min(first, end(entries[number]))
		all = max(all, end(entries[number]))
	}
	if s.GetFirst() {
		return first
	}
	return all
}

// interrupts reports whether a requested cancellation ends a suspension.
func (m *machine) interrupts(s *pb.Suspension) bool {
	return !s.GetShielded() && m.View().InterruptsWait(m.id, s.GetEntries())
}

// store is a Journal as the handler uses it. Its leases have all entries with their values.
type store struct{ *Journal }

func (s store) Write(_ context.Context, writes []*pb.JournalWrite) (results []*pb.JournalWriteResult, _ error) {
	m := s.lock()
	defer s.mu.Unlock()
	command := &task.WriteJournal{}
	for _, w := range writes {
		command.Writes = append(command.Writes, writeOf(w, m.lease))
	}
	res := m.apply(command)
	for i, item := range res.Items {
		if item.Code != task.OK && item.Code != task.Existing {
			results = append(results, &pb.JournalWriteResult{Error: statusOf(item.Code)})
			continue
		}
		notes := res.Notes[i]
		r := &pb.JournalWriteResult{Existing: item.Code == task.Existing, Iteration: notes.Iteration, CancelRequested: notes.CancelRequested}
		r.AttemptsLeft = s.attemptsLeft()
		if e := &res.Written[i]; e.Number != 0 {
			r.Entry = s.viewEntry(e)
			if e.Child != 0 && !r.GetExisting() {
				s.children = append(s.children, &spawn{standIn: e.Child, id: r.GetEntry().GetChildId(), task: writes[i].GetChild()})
			}
		}
		for k := range notes.Candidates {
			r.Candidates = append(r.Candidates, s.viewEntry(&notes.Candidates[k]))
		}
		results = append(results, r)
	}
	return results, nil
}

func (s store) Read(_ context.Context, req *pb.ReadJournalRequest) (*pb.Journal, error) {
	m := s.lock()
	defer s.mu.Unlock()
	return s.viewPage(m.View().JournalChanges(m.id, nil, req.GetAfter(), math.MaxInt).JournalPage), nil
}

func (store) Result(context.Context, string) ([]byte, error) { return nil, errors.ErrUnsupported }

func statusOf(code task.Code) *pb.Status {
	s := &pb.Status{Code: int32(codes.InvalidArgument), Reason: "invalid", Message: code.Error()}
	reasons := map[task.Code]string{
		task.JournalFull: "journal_full", task.JournalChanged: "journal_changed", task.StaleToken: "stale_token", task.NotLive: "stale_token",
	}
	if reason := reasons[code]; reason != "" {
		s.Code = int32(codes.FailedPrecondition)
		s.Reason = reason
	}
	return s
}
