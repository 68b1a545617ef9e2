package task

// LevelHolds enables holds and the limits of individual fair keys.
const LevelHolds = level9

// HoldScope is the kind of target that a hold has.
type HoldScope uint8

// The scopes of holds.
const (
	HoldKey HoldScope = iota + 1
	HoldKind
	HoldQueue
)

// HoldTarget selects the tasks of a queue that a hold covers.
type HoldTarget struct {
	Scope HoldScope
	Name  string // the fair key or kind; empty for the tasks without one, and for HoldQueue
}

// ActiveHold is a hold that is in force. It keeps the tasks of its target from being leased.
type ActiveHold struct {
	Target HoldTarget
	Until  Time // 0 if it lasts until it is lifted
	Reason string
	SetBy  string // the caller, or the worker whose handler set it
	SetAt  Time
	Task   ID // the task whose handler set it, or 0
}

// HoldOn returns the hold that covers a pending, scheduled or blocked task. If several do, it returns the one that ends last.
func (m *Machine) HoldOn(ID) (ActiveHold, bool) { return ActiveHold{}, false }
