package doctor

import (
	"github.com/rowlock/rowlock/internal/base/advice"
	"github.com/rowlock/rowlock/internal/render"
	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

// queueWarnings reports the queues whose attempts all fail, whose handlers may hang, in which the
// circuit breaker of a kind stays open, or which have a failed batch. It names up to maxNamed queues
// for each warning.
type queueWarnings struct {
	failing, hung, breaker, batch int

	otherBreakers uint64 // open breakers in the queues without that warning
}

func (w *queueWarnings) add(d *Doctor, q *rowlockv1.Queue) {
	name := q.GetName()
	h := q.GetHealth()
	if text := h.GetFailingWarning(); text != "" {
		w.failing++
		if w.failing <= maxNamed {
			d.add(Warning, "queue", name, "see the errors: rowlock dlq groups, and rowlock task list --queue "+advice.ShellWord(name)+
				` --where 'error != ""'. The warning ends with a success, or when the failed tasks are gone`,
				"failing: %s", asFindingText(text))
		}
	}
	if text := h.GetHungWarning(); text != "" {
		w.hung++
		if w.hung <= maxNamed {
			d.add(Warning, "queue", name, "see the tasks, and reset them if they hang: rowlock stuck list --queue "+advice.ShellWord(name), "hung: %s", asFindingText(text))
		}
	}
	if text := h.GetBatchWarning(); text != "" {
		w.batch++
		if w.batch <= maxNamed {
			d.add(Warning, "queue", name, "fix the cause and retry the dead letters (rowlock dlq list --queue "+advice.ShellWord(name)+
				"), or give the batch up: rowlock batch cancel ID", "%s", asFindingText(text))
		}
	}
	if text := h.GetBreakerWarning(); text != "" {
		w.breaker++
		if w.breaker <= maxNamed {
			d.add(Warning, "queue", name, "fix the service that its tasks call, and see: rowlock queue get "+advice.ShellWord(name),
				"breaker: %s", asFindingText(text))
		}
	} else {
		w.otherBreakers += uint64(q.GetOpenBreakers().GetCount())
	}
}

// reportRest counts the queues that were not named.
func (w *queueWarnings) reportRest(d *Doctor) {
	const fix = "list them: rowlock queue list --all -o json"
	if more := w.failing - maxNamed; more > 0 {
		d.add(Warning, "queue", "all", fix, "failing: %d more queues", more)
	}
	if more := w.hung - maxNamed; more > 0 {
		d.add(Warning, "queue", "all", fix, "hung: %d more queues", more)
	}
	if more := w.breaker - maxNamed; more > 0 {
		d.add(Warning, "queue", "all", fix, "breaker: %d more queues", more)
	}
	if more := w.batch - maxNamed; more > 0 {
		d.add(Warning, "queue", "all", fix, "batch: %d more queues", more)
	}
	if w.otherBreakers > 0 {
		d.add(Good, "queue", "all", "", "%s open without a warning: rowlock queue list --all",
			render.Count(w.otherBreakers, "circuit breaker"))
	}
}
