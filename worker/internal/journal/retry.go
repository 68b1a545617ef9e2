package journal

import (
	"fmt"
	"time"

	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/worker/internal/errorrecord"
)

// While a step waits for a retry, its entry is failed, its error starts with attemptPrefix, and there is a sleep whose name ends in
// RetrySuffix. The write that records the value or the final failure removes the sleep. All SDKs use this form.
const (
	attemptPrefix = "attempt %d failed: "
	// RetrySuffix ends the name of the sleep between the attempts of a step.
	RetrySuffix = " (retry)"
)

// Policy decides whether a step runs again after an attempt fails, and after what delay. Attempts are numbered from 1.
type Policy func(attempt int, err error) (retry bool, delay time.Duration)

func retryKey(step string) key { return key{pb.JournalEntry_sleep, step + RetrySuffix} }

// backoff returns the sleep before the step's next attempt, or nil.
func (c *stepCall) backoff() *slot {
	if c.Policy == nil {
		return nil
	}
	j := c.journal
	s := j.lookup(retryKey(c.slot.name))
	if s != nil {
		j.mu.Lock()
		defer j.mu.Unlock()
		j.reach(s)
	}
	return s
}

// awaitRetry returns nil if the step is due to run again.
func (c *stepCall) awaitRetry(backoff *pb.JournalEntry) error {
	if pending(backoff) {
		return c.suspend(c.ctx, wait{numbers: []uint32{backoff.GetNumber()}})
	}
	c.passed()
	return nil
}

func finalFailure(e *pb.JournalEntry, cause error) error {
	return &permanentError{&StepFailedError{Name: e.GetName(), Message: e.GetError(), cause: cause}}
}

// failAttempt records the error of a step that has a policy, and returns the error for the handler. late means that the task's timeout is
// nearly used up.
func (c *stepCall) failAttempt(cause error, run *failedRun, late bool) error {
	j, k := c.journal, c.slot.key
	failures := 0
	if c.backoff() != nil {
		_, _ = fmt.Sscanf(c.slot.entry().GetError(), attemptPrefix, &failures) // there is no entry if the last write was lost
	}
	retry, delay := c.Policy(failures+1, cause)
	if !retry {
		return c.giveUp(cause, run, late)
	}
	// The sleep comes first, because a failure without it is final.
	sleep := &pb.JournalWrite{Kind: pb.JournalEntry_sleep, Name: retryKey(k.name).name}
	sleep.Seconds = min(max(delay, time.Millisecond), maxDuration).Seconds()
	result, err := j.write(sleep, c.backoff())
	if err != nil {
		return err
	}
	message := errorrecord.Message(fmt.Sprintf(attemptPrefix, failures+1) + run.message)
	if _, err := j.write(&pb.JournalWrite{Kind: k.kind, Name: k.name, Error: message, Seconds: run.took.Seconds()}, c.slot); err != nil {
		return err
	}
	return c.suspend(c.ctx, wait{numbers: []uint32{result.GetEntry().GetNumber()}})
}

// giveUp records the final failure of a step.
func (c *stepCall) giveUp(cause error, run *failedRun, late bool) error {
	j := c.journal
	w, err := j.failureWrite(c.slot.key, run, pb.JournalWrite_by_operator)
	if err != nil {
		return err
	}
	if _, err := j.write(w, c.slot, c.backoff()); err != nil {
		return err
	}
	if late { // the replay delivers the failure, with a whole timeout for the compensation
		return c.suspend(c.ctx, yield)
	}
	return c.deliver(&failure{err: finalFailure(c.slot.entry(), cause)}, true)
}
