package workertest

import (
	"cmp"
	"crypto/rand"
	"fmt"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/internal/base/jsonvalue"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/task"
	"github.com/rowlock/rowlock/worker"
	"github.com/rowlock/rowlock/worker/internal/journal"
)

// A Journal keeps its task in the servers' own state machine (machine.go), so that steps follow the
// same rules in a test as in a cluster. An attempt starts with lease and ends with finish. While
// the task is suspended, poll applies the events that are due, and skipTo advances the clock.

// Journal is the journal of one task, with a simulated clock. Pass it to several runs with
// UseJournal to test retries and deploys. It is safe for concurrent use, so signals can also be
// sent during a run. The zero value is empty.
type Journal struct {
	streams streams

	mu      sync.Mutex // guards what follows
	machine *machine   // nil until it is needed
	taskID  string
	queue   string // the task's
	fairKey string // the task's, which its children in the same queue inherit

	// keyPrefix replaces the task's ID in the idempotency keys of its steps. It is empty unless the
	// task is a child that replaces an earlier child, whose keys it keeps.
	keyPrefix string

	events   []event // what is due to happen on the simulated clock
	children []*spawn

	// suspension is what the last attempt waits for, if its run ended before the task could continue.
	suspension *pb.Suspension

	// attempt is the worker's view of the journal in the latest attempt, or nil.
	attempt    *journal.Journal
	cancelling bool // a graceful cancellation waits to be delivered

	maxAttempts      int // the latest attempt's limit on attempts
	failures         int // the failed attempts that precede the latest attempt
	forgivenFailures int // how many of those do not count, because the task has made progress since
}

// event is something that happens when the clock reaches at. apply is called with mu held.
type event struct {
	at    time.Duration
	apply func()
}

// lock locks mu, and returns the machine, which it creates on first use.
func (j *Journal) lock() *machine {
	j.mu.Lock()
	if j.machine == nil {
		j.machine = newMachine(time.Now())
	}
	return j.machine
}

// Signal sends a signal now, with a payload as for client.Client.Signal. It reports whether the
// task already had the signal, and returns client.ErrSignalTooLate if its wait has timed out or was
// cancelled.
func (j *Journal) Signal(name string, payload any) (duplicate bool, err error) {
	return j.sendNow(task.Signal{Name: name}, payload)
}

// Send sends a message now, as client.Client.Send does. messageID may be empty. It reports whether
// the task already had the message.
func (j *Journal) Send(mailbox string, payload any, messageID string) (duplicate bool, err error) {
	return j.sendNow(task.Signal{Name: mailbox, MessageID: cmp.Or(messageID, rand.Text())}, payload)
}

// sendNow encodes the payload and delivers the signal.
func (j *Journal) sendNow(signal task.Signal, payload any) (duplicate bool, err error) {
	signal.Payload, err = encodeValue(payload)
	if err != nil {
		return false, err
	}

	j.lock()
	defer j.mu.Unlock()
	return j.send(signal)
}

// send delivers a signal. The caller holds mu.
func (j *Journal) send(signal task.Signal) (duplicate bool, err error) {
	signal.ID = j.machine.id
	code := j.machine.apply(&signal).Items[0].Code
	switch code {
	case task.OK, task.Existing:
		return code == task.Existing, nil
	case task.SignalTooLate, task.NotLive:
		return false, client.ErrSignalTooLate
	case task.MailboxFull:
		return false, client.ErrMailboxFull
	default:
		return false, fmt.Errorf("%w: %w", client.ErrInvalid, code)
	}
}

// encodeValue returns a copy of bytes, nothing for nil, and any other value as JSON.
func encodeValue(payload any) ([]byte, error) {
	switch raw := payload.(type) {
	case nil:
		return nil, nil
	case []byte:
		return slices.Clone(raw), nil
	case client.Bytes:
		return slices.Clone(raw), nil
	}
	return jsonvalue.Marshal(payload)
}

// Cancel cancels the task now, as client.Client.CancelGracefully does.
func (j *Journal) Cancel(grace time.Duration) {
	j.lock()
	defer j.mu.Unlock()
	j.cancel(grace)
}

// cancel implements Cancel. The caller holds mu.
func (j *Journal) cancel(grace time.Duration) {
	m := j.machine
	m.last = m.page() // the journal stays readable if the task ends
	m.apply(&task.Cancel{IDs: []task.ID{m.id}, Grace: grace.Microseconds()})
	if grace <= 0 {
		return
	}

	j.cancelling = !j.wasInterrupted()
	if j.cancelling && j.attempt != nil {
		j.attempt.RequestCancellation()
	}
	j.events = append(j.events, event{at: m.elapsed + grace, apply: func() { j.cancel(0) }})
}

// wasInterrupted reports whether a graceful cancellation has been delivered. The caller holds mu.
func (j *Journal) wasInterrupted() bool {
	return slices.ContainsFunc(j.machine.page().Entries, func(entry task.JournalEntry) bool {
		return entry.Interrupted
	})
}

// Steps returns the entries.
func (j *Journal) Steps() (steps []client.Step) {
	m := j.lock()
	defer j.mu.Unlock()
	for _, entry := range j.viewPage(m.page()).GetEntries() {
		steps = append(steps, client.StepOf(entry))
	}
	return steps
}

// stepsAfter returns the journal's entries as the servers would show them after an outcome, and
// reports whether the task ends as cancelled. A task that finishes cancels its pending sleeps and
// waits.
func (j *Journal) stepsAfter(outcome worker.Outcome) (steps []client.Step, cancelled bool) {
	steps = j.Steps()
	m := j.lock()
	defer j.mu.Unlock()

	completed := outcome.Kind == worker.Completed
	cancelled = !m.live() || (completed && (j.wasInterrupted() || j.machine.delivered))

	// A child stays pending after its parent completes, but not after a cancellation.
	for i, step := range steps {
		endsWithTask := cancelled || (completed && step.ChildID == "")
		if endsWithTask && step.State == pb.JournalEntry_pending.String() {
			steps[i].State = pb.JournalEntry_cancelled.String()
		}
	}
	return steps, cancelled
}

// missedSteps returns the steps that the latest attempt did not reach.
func (j *Journal) missedSteps() []string {
	j.lock()
	defer j.mu.Unlock()
	if j.attempt == nil {
		return nil
	}
	return j.attempt.Missed()
}

// Elapsed returns how much time has been skipped.
func (j *Journal) Elapsed() time.Duration {
	m := j.lock()
	defer j.mu.Unlock()
	return m.elapsed
}

// lease starts an attempt. It returns nil if the task has been cancelled.
func (j *Journal) lease(
	raw *worker.RawTask,
	backoff *pb.Backoff,
	attempt *journal.Journal,
) *pb.LeasedTask {
	m := j.lock()
	defer j.mu.Unlock()

	j.taskID = raw.ID
	j.queue = raw.Queue
	j.fairKey = raw.FairKey
	j.attempt = attempt
	j.maxAttempts = raw.MaxAttempts
	j.failures = raw.Attempt - 1 - raw.WorkerDeaths
	j.resume()
	if !m.live() {
		return nil
	}

	return &pb.LeasedTask{
		Id:              raw.ID,
		Queue:           raw.Queue,
		Token:           raw.Token,
		TimeoutSeconds:  raw.Timeout.Seconds(),
		FeatureLevel:    m.View().FeatureLevel(),
		KeyPrefix:       j.keyPrefix,
		CancelRequested: j.cancelling,
		MaxAttempts:     uint32(max(raw.MaxAttempts, 0)),
		Backoff:         backoff,
		Journal:         j.viewPage(m.View().JournalChanges(m.id, nil, 0, math.MaxInt).JournalPage),
		AttemptsLeft:    j.attemptsLeft(),
	}
}

// attemptsLeft returns how many attempts may still fail, or nil if there is no limit. The test
// chooses the attempt's number and the limit, so the machine's own counts cannot be used. The
// machine shows only whether progress has restarted the count. With a limit of 5, for example:
//
//	earlier failures  forgiven  attempts left
//	3                 0         2
//	3                 3         5
//
// The caller holds mu.
func (j *Journal) attemptsLeft() *uint32 {
	if j.maxAttempts <= 0 {
		return nil
	}

	switch stored, _ := j.machine.View().Task(j.machine.id); {
	case stored.Failures == 0:
		// The machine counts no failure since the last progress, so all failures are forgiven.
		j.forgivenFailures = j.failures
	case stored.AttemptBaseline == 0:
		// The count has never restarted, so all failures count.
		j.forgivenFailures = 0
	}
	counted := max(j.failures-j.forgivenFailures, 0)
	return new(uint32(max(j.maxAttempts-counted, 1)))
}

// resume ends a suspension, even if the task could not continue yet. The caller holds mu.
func (j *Journal) resume() {
	suspension := j.suspension
	if suspension == nil {
		return
	}

	// A test can run the handler again at any time, so the machine must be able to lease the task at
	// once. It gets the real suspension only if that is already over, and otherwise yield, a
	// suspension that ends immediately.
	m := j.machine
	outcome := yield
	if m.interrupts(suspension) || m.readyAt(suspension) <= m.now() {
		outcome.Await = suspension.GetEntries()
		outcome.First = suspension.GetFirst()
		outcome.Shielded = suspension.GetShielded()
	}
	m.report(outcome)

	j.suspension = nil
	j.noteDelivery()
}

// noteDelivery checks whether a graceful cancellation has been delivered. The caller holds mu.
func (j *Journal) noteDelivery() {
	if j.cancelling && j.wasInterrupted() {
		j.cancelling = false
		j.machine.delivered = true
	}
}

// finish reports the outcome of an attempt to the machine. An outcome that would end the task is
// not reported, so that the task keeps its lease and the test can still run or repair it. A
// suspension is only stored here, and resume reports it.
func (j *Journal) finish(outcome worker.Outcome, suspension func() *pb.Suspension) {
	m := j.lock()
	defer j.mu.Unlock()

	usedSteps := j.attempt != nil && j.attempt.StartedStep()
	j.noteDelivery()

	switch outcome.Kind {
	case worker.Suspended:
		j.suspension = suspension()
	case worker.Failed:
		skipBackoff := &task.Reschedule{ID: m.id, Priority: task.KeepPriority}
		m.report(task.Outcome{Kind: task.OutcomeFail, UsedSteps: usedSteps}, skipBackoff)
	case worker.Released:
		m.report(task.Outcome{Kind: task.OutcomeRelease, UsedSteps: usedSteps})
	}
}

// scheduleEvent adds an event that happens after a delay on the simulated clock.
func (j *Journal) scheduleEvent(delay time.Duration, apply func()) {
	m := j.lock()
	defer j.mu.Unlock()
	j.events = append(j.events, event{at: m.elapsed + delay, apply: apply})
}

// poll applies the events that are due, and reports whether the suspended task can continue. If it
// cannot, next is the time of its next event or deadline, as elapsed time on the simulated clock,
// or never. live is false if the task has been cancelled.
func (j *Journal) poll() (ready bool, next time.Duration, live bool) {
	m := j.lock()
	defer j.mu.Unlock()

	slices.SortStableFunc(j.events, func(a, b event) int { return cmp.Compare(a.at, b.at) })
	next = never
	for len(j.events) > 0 && j.events[0].at <= m.elapsed {
		first := j.events[0]
		j.events = j.events[1:]
		next = m.elapsed // an event may let a child continue
		first.apply()
	}
	if len(j.events) > 0 {
		next = min(next, j.events[0].at)
	}

	// readyAt is math.MaxInt64 if no deadline ends the suspension.
	readyAt := m.readyAt(j.suspension)
	if readyAt != math.MaxInt64 {
		next = min(next, time.Duration(readyAt-m.start.UnixMicro())*time.Microsecond)
	}
	ready = readyAt <= m.now() || m.interrupts(j.suspension)
	return ready, next, m.live()
}

// skipTo advances the clock.
func (j *Journal) skipTo(elapsed time.Duration) {
	m := j.lock()
	defer j.mu.Unlock()
	m.elapsed = max(m.elapsed, elapsed)
}
