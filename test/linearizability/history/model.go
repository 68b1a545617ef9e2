package history

// taskState is the model's state for one task.
type taskState struct {
	state State
	// token is the highest token known to have been issued, and by is the action that ended its lease.
	token uint64
	by    Action
	// stray is true if the lease's response never reached its holder. The cluster may reclaim such a lease at any time.
	stray bool
	// revision identifies the current payload.
	revision int
}

// step reports whether the operation's response is possible in this state, and returns the next state. An operation without a response is
// always possible, because never taking effect is equivalent to taking effect after the last observation.
func (l taskState) step(o *Operation) (bool, taskState) {
	if o.Answer == Unknown {
		if next, ok := l.after(o); ok {
			return true, next
		}
		return true, l
	}
	switch o.Action {
	case Read:
		return l.read(o)
	case End:
		next, ok := l.after(o)
		if !ok {
			next = l
		}
		return true, next
	}
	switch o.Answer {
	case Missing:
		return l.gone(), l
	case Refused:
		return l.refuses(o), l
	}
	if next, ok := l.after(o); ok {
		return true, next
	}
	return l.repeats(o), l
}

func (l taskState) gone() bool { return l.state == Absent || l.state == Deleted }

// held reports whether the task runs under the token.
func (l taskState) held(token uint64) bool { return l.state == Running && l.token == token }

// free reports whether the task may be waiting. That includes running under a stray lease, which may have been reclaimed.
func (l taskState) free() bool { return l.state == Waiting || l.state == Running && l.stray }

// after returns the state after the operation, and whether the operation can take effect in the current state.
func (l taskState) after(o *Operation) (taskState, bool) {
	to := func(s State, ok bool) (taskState, bool) {
		return taskState{state: s, token: l.token, by: o.Action, revision: l.revision}, ok
	}
	switch o.Action {
	case Enqueue:
		return to(Waiting, l.state == Absent)
	case Lease:
		return taskState{state: Running, token: o.Token, revision: l.revision}, l.free() && o.Token > l.token && o.Revision == l.revision
	case Complete:
		return to(Completed, l.held(o.Token))
	case Fail:
		return to(o.State, l.held(o.Token))
	case Release, End:
		return to(Waiting, l.held(o.Token))
	case Cancel:
		return to(Cancelled, l.state == Waiting || l.state == Running || l.state == Dead)
	case Retry:
		if l.free() {
			return l, true
		}
		return to(Waiting, l.state == Dead)
	case Edit, Correct:
		next := taskState{state: Waiting, token: l.token, by: l.by, revision: o.Revision}
		if l.state == Dead && o.Action == Edit {
			next.state = Dead
		}
		return next, l.free() || l.state == Dead
	case Delete:
		return to(Deleted, !l.gone() && (l.state != Running || l.stray))
	case Reset:
		return to(Waiting, l.state == Running || l.state == Waiting && o.stray)
	}
	return l, false
}

// repeats reports whether the operation may succeed without effect, because it repeats the action that ended the task or its last lease.
func (l taskState) repeats(o *Operation) bool {
	switch o.Action {
	case Complete:
		return l.state == Completed && l.token == o.Token
	case Fail:
		return (l.state == Waiting || l.state == Dead) && l.token == o.Token && l.by == Fail
	case Release:
		return l.state == Waiting && l.token == o.Token
	case Cancel:
		return l.state == Cancelled
	}
	return false
}

// refuses reports whether the task's state doesn't allow the operation.
func (l taskState) refuses(o *Operation) bool {
	switch o.Action {
	case Complete:
		return !l.gone() && !l.held(o.Token) && !l.repeats(o)
	case Fail, Release: // the cluster may no longer recognize a retry, and then refuses it
		return !l.gone() && !l.held(o.Token)
	case Cancel:
		return l.state == Completed
	case Edit, Correct:
		return l.state == Running || l.state == Completed || l.state == Cancelled || l.state == Waiting && o.stray
	case Retry, Delete:
		return l.state == Running || l.state == Waiting && o.stray
	case Reset:
		return !l.gone() && (l.state != Running || l.stray)
	}
	return false
}

// read reports whether a read can have observed this state, and returns the state that the observation implies.
func (l taskState) read(o *Operation) (bool, taskState) {
	switch {
	case o.Answer == Missing:
		return l.gone(), l
	case o.Revision != l.revision:
		return false, l
	case o.State == Waiting && l.free():
		return true, taskState{state: Waiting, token: l.token, by: l.by, revision: l.revision}
	case o.State == Running && o.stray && l.free() && o.Token > l.token:
		return true, taskState{state: Running, token: o.Token, stray: true, revision: l.revision}
	case o.State == Running:
		return l.held(o.Token), l
	case o.State == Completed:
		return l.state == Completed && l.token == o.Token, l
	}
	return l.state == o.State, l
}
