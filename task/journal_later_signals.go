package task

import (
	"math"
	"slices"
)

// A signal can answer what a step produced, as an approval answers a draft. If a Rewind repeats the
// step (journal_retry.go), the handler would take the old answer for the new result. But a signal
// can also be a fact that nobody will send again, such as a payment's webhook. Only the operator
// knows which, so a Rewind says what to do with its later signals.
//
// The later signals are the signals and messages in the journal that the handler had not received
// before the named entry: it reached them afterwards or not yet, or they arrived after that entry
// had started.

// SignalRule says what a Rewind does with its later signals.
type SignalRule uint8

// The rules. All but KeepSignals require levelLaterSignals.
const (
	// KeepSignals lets the handler receive them again.
	KeepSignals SignalRule = iota
	// RefuseSignals changes nothing if there are any, and returns SignalReceived.
	RefuseSignals
	// DiscardSignals removes them, and the races that they took part in.
	DiscardSignals
)

// tagSignals is the tag of Rewind.Signals in the command's tail.
const tagSignals = 2

// laterSignals returns the sorted numbers of the later signals of a rewind to name. There are none
// if the handler has not reached that name, because then no work is repeated.
func (j journal) laterSignals(name string) []uint32 {
	from, _ := j.firstPositionOf(name)
	if from == math.MaxUint32 {
		return nil
	}

	started := Time(math.MaxInt64)
	for _, e := range j.all() {
		if e.isNamedByRewind(name) && e.position() != 0 {
			started = min(started, e.started())
		}
	}

	return j.numbers(func(e entry) bool {
		if e.isNamedByRewind(name) {
			return false
		}
		receivedLater := e.isReceived() && (e.position() >= from || e.ended() > started)
		return receivedLater || e.isUnreceived()
	})
}

// discardedBy returns the sorted numbers of the entries that c removes because of its rule for
// signals. A race that stayed would still name a discarded signal as its winner.
func (j journal) discardedBy(c *Rewind) []uint32 {
	if c.Signals != DiscardSignals {
		return nil
	}
	signals := j.laterSignals(c.Name)
	isDiscarded := func(number uint32) bool { return containsSorted(signals, number) }
	races := j.numbers(func(e entry) bool { return slices.ContainsFunc(e.candidates(), isDiscarded) })
	return union(signals, races)
}
