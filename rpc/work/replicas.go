package work

import (
	"fmt"
	"unique"

	"github.com/rowlock/rowlock/task"
)

// profile identifies the queues, kinds, pool and labels of a worker. Workers with the same profile
// are replicas: the same tasks suit them.
type profile = unique.Handle[string]

// profile returns the profile of t's worker. Most requests end without needing it, so it is
// computed on first use. The caller must hold dispatcher.mu.
func (t *leaseRequester) profile() profile {
	if t.cachedProfile == (profile{}) {
		t.cachedProfile = unique.Make(fmt.Sprintf("%q %q %q %q", t.queues, t.kinds, t.pool, t.labels))
	}
	return t.cachedProfile
}

// idleReplicas remembers the workers that have found no task during one read of the state machine.
// While a task waits that nobody can lease, a search would otherwise look at the queues once for
// each idle worker.
//
// A worker can also find nothing for reasons of its own, such as its limit for a queue. Its
// replicas are therefore passed over only if no task suits their profile.
type idleReplicas []idleProfile

type idleProfile struct {
	first    *leaseRequester
	checked  bool // unsuited is known; that takes a second look, which only a replica needs
	unsuited bool
}

// add notes that t has found no task.
func (r *idleReplicas) add(t *leaseRequester) {
	if r.find(t) == nil {
		*r = append(*r, idleProfile{first: t})
	}
}

// includes reports whether t is certain to find no task.
func (r idleReplicas) includes(t *leaseRequester, state task.View) bool {
	known := r.find(t)
	if known == nil {
		return false
	}
	if !known.checked {
		known.checked = true
		known.unsuited = !state.Suits(t.session)
	}
	return known.unsuited
}

func (r idleReplicas) find(t *leaseRequester) *idleProfile {
	for i := range r {
		if r[i].first.profile() == t.profile() {
			return &r[i]
		}
	}
	return nil
}
