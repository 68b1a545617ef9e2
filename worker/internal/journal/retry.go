package journal

import (
	"fmt"
	"time"

	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
)

// While a step waits for a retry, its entry is failed, its error starts with attemptPrefix, and there is a sleep whose name ends in
// RetrySuffix. The write that records the value or the final failure removes the sleep. All SDKs use this form.
const (
	attemptPrefix = "attempt %d failed: "
	// RetrySuffix ends the name of the sleep between the attempts of a step.
	RetrySuffix = " (retry)"
)

// Action is a Policy's decision about a step's error.
type Action int

// The actions.
const (
	// Retry runs the step again after a delay.
	Retry Action = iota
	// GiveUp records the failure as final.
	GiveUp
	// Pass returns the error to the handler without counting the attempt.
	Pass
)

// Policy decides what to do after an attempt of a step fails. Attempts are numbered from 1.
type Policy func(attempt int, err error) (Action, time.Duration)

func retryKey(step string) key { return key{pb.JournalEntry_sleep, step + RetrySuffix} }

// existing returns the entries for the given keys, skipping keys that have no entry.
func (j *Journal) existing(keys ...key) (entries []*pb.JournalEntry) {
	j.mu.Lock()
	defer j.mu.Unlock()
	for _, k := range keys {
		if e := j.entries[k]; e != nil {
			entries = append(entries, e)
		}
	}
	return entries
}

// awaitRetry returns nil if a step with a failed entry is due to run again.
func (s *scope) awaitRetry(failed *pb.JournalEntry) error {
	switch backoff := s.journal.existing(retryKey(failed.GetName())); {
	case len(backoff) == 0:
		return finalFailure(failed.GetName(), failed.GetError())
	case pending(backoff[0]):
		return s.suspend(wait{numbers: pendingNumbers(backoff)})
	}
	return nil
}

func finalFailure(name, message string) error {
	return &permanentError{&StepFailedError{Name: name, Message: message}}
}

// failAttempt records the error of a step that has a policy, and returns the error for the handler.
func (s *scope) failAttempt(name string, policy Policy, cause error, took time.Duration) error {
	j, k, sleep := s.journal, key{pb.JournalEntry_step, name}, retryKey(name)
	j.mu.Lock()
	broken, previous := j.broken, j.entries[k].GetError()
	j.mu.Unlock()
	if broken != nil { // for example, the step's value cannot be encoded
		return broken
	}
	failures := 0
	_, _ = fmt.Sscanf(previous, attemptPrefix, &failures) // there is no entry before the first failure
	w := &pb.JournalWrite{Kind: k.kind, Name: name, Error: messageOf(cause.Error()), Seconds: took.Seconds()}
	action, delay := policy(failures+1, cause)
	switch action {
	case Pass:
		j.release(k)
		return cause
	case GiveUp:
		if err := j.forget(w, j.existing(k, sleep)...); err != nil {
			return err
		}
		return finalFailure(name, w.GetError())
	}
	// The sleep comes first, because a failure without it is final.
	backoff := &pb.JournalWrite{Kind: sleep.kind, Name: sleep.name, Seconds: min(max(delay, time.Millisecond), maxDuration).Seconds()}
	if err := j.forget(backoff, j.existing(sleep)...); err != nil {
		return err
	}
	w.Error = messageOf(fmt.Sprintf(attemptPrefix, failures+1) + w.GetError())
	if err := j.forget(w, j.existing(k)...); err != nil {
		return err
	}
	j.mu.Lock()
	number := j.entries[sleep].GetNumber()
	j.mu.Unlock()
	return s.suspend(wait{numbers: []uint32{number}})
}
