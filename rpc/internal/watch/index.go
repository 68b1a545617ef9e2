package watch

import "github.com/rowlock/rowlock/task"

type set map[*subscription]struct{}

// index finds the subscriptions that an event may concern. Each is filed under the most selective
// field of its filter.
type index struct {
	byID            setsBy[task.ID]
	byQueue, byKind setsBy[string]
	byState         setsBy[task.State]
	unfiltered      setsBy[struct{}]
}

func newIndex() index {
	return index{setsBy[task.ID]{}, setsBy[string]{}, setsBy[string]{}, setsBy[task.State]{}, setsBy[struct{}]{}}
}

// update adds or removes a subscription.
func (x *index) update(s *subscription, present bool) {
	switch f := s.filter; {
	case f.IDs != nil:
		for id := range f.IDs {
			x.byID.update(id, s, present)
		}
	case f.Queue != "":
		x.byQueue.update(f.Queue, s, present)
	case f.TaskKind != "":
		x.byKind.update(f.TaskKind, s, present)
	case len(f.States) > 0:
		for _, state := range f.States {
			x.byState.update(state, s, present)
		}
	default:
		x.unfiltered.update(struct{}{}, s, present)
	}
}

// candidates returns sets that include every subscription whose filter matches the event.
func (x *index) candidates(e *task.Event) [6]set {
	return [...]set{x.byID[e.ID], x.byQueue[e.Queue], x.byQueue[e.FromQueue], x.byKind[e.TaskKind], x.byState[e.To], x.unfiltered[struct{}{}]}
}

// setsBy holds the sets that are not empty.
type setsBy[K comparable] map[K]set

func (m setsBy[K]) update(key K, s *subscription, present bool) {
	switch {
	case !present:
		delete(m[key], s)
		if len(m[key]) == 0 {
			delete(m, key)
		}
	case m[key] == nil:
		m[key] = set{s: {}}
	default:
		m[key][s] = struct{}{}
	}
}
