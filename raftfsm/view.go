package raftfsm

import (
	"errors"

	"github.com/rowlock/rowlock/raftfsm/internal/query"
	"github.com/rowlock/rowlock/store"
)

type (
	// View is a consistent snapshot of the state in memory and on disk. It is valid only inside the
	// callback that receives it. That callback blocks Apply, so it must be quick and must not
	// propose.
	View = query.View
	// Scan iterates over the tasks that match a filter, and holds the state lock for about a
	// millisecond at a time.
	Scan = query.Scan
	// Reader runs a callback on a View, as Node.Read does.
	Reader = query.Reader
	// Prefilter rejects finished tasks before View.Sift decodes them.
	Prefilter = store.Prefilter
)

// view runs fn on this member's current state.
func (n *Node) view(fn func(*View) error) error {
	r := n.replica
	r.mu.RLock()
	defer r.mu.RUnlock()
	err := query.WithView(r.machine.View(), n.store, r.position.Index, fn)
	if errors.Is(err, store.ErrNotFound) { // the state in memory says that the file has the value
		n.damage.requestScrub()
	}
	return err
}
