package journal

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"reflect"
	"strings"
	"time"
	"unicode"

	"github.com/rowlock/rowlock/internal/base/protocol"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/worker/internal/errorrecord"
)

// While a step waits for a retry, its entry is failed and has the number of the attempt, and there
// is a sleep that is marked as a backoff, and whose name ends in protocol.RetrySuffix. Older
// workers and servers know only the name. The write that records the value or the final failure
// removes the sleep. All SDKs use this form.
// attemptPrefix starts the error below feature level 8, where an entry has no field for the number.
const attemptPrefix = "attempt %d failed: "

// levelAttempts is the feature level from which a write has the number of the attempt.
const levelAttempts = 8

// FailureLog logs the failed attempts of steps.
type FailureLog interface {
	// LogStepFailure logs one attempt. If it is the last, the handler gets the error.
	LogStepFailure(step string, attempt int, message string, last bool)
}

// Policy decides whether a step runs again after an attempt fails, and after what backoff.
// requested is the delay that the error asks for, or 0. Attempts are numbered from 1.
type Policy func(attempt int, err error) (retry bool, backoff, requested time.Duration)

func retryKey(step string) key { return key{pb.JournalEntry_sleep, step + protocol.RetrySuffix} }

// backoffOf returns the sleep before a step's next attempt, or nil. A sleep without a mark is a
// backoff if its name says so. The caller holds mu.
func (j *Journal) backoffOf(step string) *slot {
	s := j.slots[retryKey(step)]
	if e := s.entry(); e == nil || e.Backoff != nil && !e.GetBackoff() {
		return nil
	}
	return s
}

// backoff is backoffOf for a step that the handler has reached.
func (c *stepCall) backoff() *slot {
	if c.Policy == nil {
		return nil
	}
	j := c.journal
	j.mu.Lock()
	defer j.mu.Unlock()
	s := j.backoffOf(c.slot.name)
	if s != nil {
		j.reach(s)
	}
	return s
}

// errRetryDue means that a step's backoff has ended during the attempt.
var errRetryDue = errors.New("the step runs again")

// awaitRetry returns nil if the step is due to run again. Only Run calls its function twice in one
// attempt, and not for a script, whose command has consumed its input.
func (c *stepCall) awaitRetry(backoff *slot) error {
	var due time.Time
	if c.Run && patienceOf(c.ctx) == nil {
		due = deadlineOf(backoff)
	}
	if err := c.waitFor(c.ctx, due, backoff); err != nil {
		return err
	}
	c.passed()
	return nil
}

// failedAttempts returns the number of failed attempts that the journal records for the step. It
// returns 0 if there is no backoff sleep, or if the sleep was written but the step's entry was
// lost.
func (c *stepCall) failedAttempts() int {
	if c.backoff() == nil {
		return 0
	}
	n := int(c.slot.entry().GetAttempt())
	if n == 0 {
		_, _ = fmt.Sscanf(c.slot.entry().GetError(), attemptPrefix, &n)
	}
	return n
}

// failAttempt records the error of a step that has a policy, and returns the error for the handler.
// late means that the task's timeout is nearly used up.
func (c *stepCall) failAttempt(cause error, run *failedRun, late bool) error {
	j, k := c.journal, c.slot.key
	attempt := c.failedAttempts() + 1
	retry, backoff, requested := c.Policy(attempt, cause)
	if j.attempt.Log != nil {
		j.attempt.Log.LogStepFailure(k.name, attempt, run.message, !retry)
	}
	if !retry {
		return c.giveUp(cause, run, late)
	}
	defer j.expectWait(retryKey(k.name))()
	// The sleep comes first, because a failure without it is final.
	sleep := &pb.JournalWrite{Kind: pb.JournalEntry_sleep, Name: retryKey(k.name).name, Backoff: new(true)}
	sleep.Seconds = min(max(backoff, requested, time.Millisecond), maxDuration).Seconds()
	if _, err := j.write(sleep, j.lookup(retryKey(k.name))); err != nil {
		return err
	}
	w := &pb.JournalWrite{Kind: k.kind, Name: k.name, Error: run.message, Seconds: run.took.Seconds(), Run: c.Run && j.level7()}
	if j.attempt.Task.GetFeatureLevel() >= levelAttempts {
		w.Attempt = uint32(attempt)
	} else {
		w.Error = errorrecord.Message(fmt.Sprintf(attemptPrefix, attempt) + run.message)
	}
	if requested > 0 && j.attempt.Task.GetFeatureLevel() >= protocol.LevelFailureStreaks {
		w.DelayRequested = new(true)
	}
	if _, err := j.write(w, c.slot); err != nil {
		return err
	}
	return cmp.Or(c.awaitRetry(c.backoff()), errRetryDue)
}

// giveUp records the final failure of a step.
func (c *stepCall) giveUp(cause error, run *failedRun, late bool) error {
	j := c.journal
	reopen := pb.JournalWrite_by_operator
	if run.detail.Cancelled { // the handler may fail for another reason, and its retry needs the step
		reopen = pb.JournalWrite_by_retry
	}
	if c.Run {
		run.detail.Record, run.detail.Failure = errorrecord.Record{}, plainFailureOf(cause)
	}
	w, err := j.failureWrite(c.slot.key, run, reopen)
	if err != nil {
		return err
	}
	if _, err := j.write(w, c.slot, c.backoff()); err != nil {
		return err
	}
	if late { // the replay delivers the failure, with a whole timeout for the compensation
		return c.suspend(c.ctx, yield)
	}
	e := c.slot.entry()
	c.takeTurn(c.ctx, c.slot)
	if !c.Run {
		return c.deliver(&failure{err: finalFailure(e, cause)}, true)
	}
	d, err := j.detailOf(e) // as a replay does, so that both return the same
	if err != nil {
		return err
	}
	return c.deliverRun(e, d)
}

// plainFailure is all that the handler learns about the final failure of Run, besides its message.
// All SDKs use this form.
type plainFailure struct {
	Type    string          `json:"type"`
	Code    string          `json:"code"`
	Details json.RawMessage `json:"details,omitempty"`
}

// The type and code of a step's timeout.
const timeoutType, timeoutCode = "StepTimeout", "timeout"

func plainFailureOf(err error) (f *plainFailure) {
	f = &plainFailure{}
	defer func() { _ = recover() }() // the error's methods are the program's code
	if errors.Is(err, ErrStepTimeout) {
		return &plainFailure{Type: timeoutType, Code: timeoutCode}
	}
	for e := err; e != nil && f.Type == ""; e = errors.Unwrap(e) {
		if t := reflect.Indirect(reflect.ValueOf(e)).Type(); strings.IndexFunc(t.Name(), unicode.IsUpper) == 0 {
			f.Type = t.String()
		}
	}
	var coded interface{ ErrorCode() string }
	if errors.As(err, &coded) {
		f.Code = coded.ErrorCode()
	}
	var detailed interface{ ErrorDetails() any }
	if errors.As(err, &detailed) {
		f.Details, _ = json.Marshal(detailed.ErrorDetails()) // nil unless they are JSON
	}
	return f
}

// shrink removes the details, or else the code.
func (f *plainFailure) shrink() {
	if f.Details == nil {
		f.Code = ""
	}
	f.Details = nil
}

// deliverRun returns the error for the recorded failure of Run.
func (c *stepCall) deliverRun(e *pb.JournalEntry, d detail) error {
	f := cmp.Or(d.Failure, &plainFailure{Type: d.Type})
	failed := &StepFailedError{Name: e.GetName(), Message: e.GetError(), Type: f.Type, Code: f.Code}
	if string(f.Details) != "null" {
		failed.Details = string(f.Details)
	}
	var err error = &permanentError{failed}
	if d.Cancelled {
		err = fmt.Errorf("%s: %w", c.slot.key, context.Canceled)
	} else if f.Type == timeoutType {
		failed.cause = ErrStepTimeout
	}
	return c.deliver(&failure{err: err, ofRun: true}, true)
}
