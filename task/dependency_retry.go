package task

// A retry ignores the parents of a task that have already ended, so it runs a task whose dependency
// has failed. This file implements KeepDependencies, the option of Retry, Correct and OperationPlan
// that leaves such a task a dead letter instead.
//
// The rule is evaluated when the task's turn comes. A parent that was retried before it no longer
// counts as failed: the task is retried too, and waits for that parent.

// FailedParents returns the parents that keep a task from being retried with KeepDependencies. If
// the task is a dead letter because a dependency failed, these are the parents that had to succeed
// and are still dead letters, or were cancelled or deleted. Any other task has none.
func (m *Machine) FailedParents(id ID) []ID {
	s := m.index.get(id)
	if s == 0 {
		return nil
	}
	r := m.tasks.at(s)
	if r.state != DeadLetter || m.tasks.extra(r).reason != ReasonDependency {
		return nil
	}
	var failed []ID
	for _, e := range m.coldOf(r).parents {
		if e.When == OnSuccess && m.parentHasFailed(e.Parent) {
			failed = append(failed, e.Parent)
		}
	}
	return failed
}

// parentHasFailed reports whether the parent of a live task has ended without completing.
func (m *Machine) parentHasFailed(id ID) bool {
	if s := m.index.get(id); s != 0 {
		return m.tasks.at(s).state == DeadLetter
	}
	return m.parents.byID[id].state != Completed
}

func (m *Machine) hasFailedParent(id ID) bool { return len(m.FailedParents(id)) > 0 }

// keepLevel returns the feature level that a command's KeepDependencies requires.
func keepLevel(keep bool) uint32 {
	if keep {
		return levelKeepDependencies
	}
	return BaseLevel
}

// tagKeepDependencies is the only tag in the tails of Retry, Correct and StartOperation. It has no
// value.
const tagKeepDependencies = 1

func appendKeepTag(b []byte, keep bool) []byte {
	if keep {
		return append(b, tagKeepDependencies)
	}
	return b
}

func (r *reader) keepTag(tag byte) bool {
	if tag != tagKeepDependencies {
		r.fail()
	}
	return true
}

func (c *Retry) appendTags(b []byte) []byte  { return appendKeepTag(b, c.KeepDependencies) }
func (c *Retry) readTag(tag byte, r *reader) { c.KeepDependencies = r.keepTag(tag) }

func (c *Correct) appendTags(b []byte) []byte  { return appendKeepTag(b, c.KeepDependencies) }
func (c *Correct) readTag(tag byte, r *reader) { c.KeepDependencies = r.keepTag(tag) }

func (c *StartOperation) appendTags(b []byte) []byte {
	return appendKeepTag(b, c.Plan.KeepDependencies)
}
func (c *StartOperation) readTag(tag byte, r *reader) { c.Plan.KeepDependencies = r.keepTag(tag) }
