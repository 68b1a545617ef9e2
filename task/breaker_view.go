package task

import "strings"

// OpenBreaker is a copy of an open circuit breaker; see breaker.go.
type OpenBreaker struct {
	Target    HoldTarget // a kind or a fair key; a LiftHold for it closes the breaker
	OpenedAt  Time
	NextProbe Time   // 0 if a probe may start now
	LastTask  ID     // the task that failed last
	LastError string // the first 256 bytes of its error; see View.BreakerError
}

func (b *breaker) view(queue *queue) OpenBreaker {
	return OpenBreaker{
		Target:    HoldTarget{Scope: queue.settings.Breaker.scope(), Name: b.name},
		OpenedAt:  b.openedAt,
		NextProbe: b.pausedUntil,
		LastTask:  b.lastTask,
		LastError: b.lastError,
	}
}

// BreakerOn returns the open breaker that covers a pending, scheduled or blocked task.
func (v View) BreakerOn(id ID) (OpenBreaker, bool) {
	slot := v.m.index.Get(id)
	if slot == 0 {
		return OpenBreaker{}, false
	}
	rec := v.m.tasks.At(slot)
	breaker := v.m.breakers.of(v.m, rec)
	if breaker == nil || !breaker.isOpen() || !waits(rec.state) {
		return OpenBreaker{}, false
	}
	return breaker.view(v.m.queueOf(rec)), true
}

// BreakerError returns the whole of a breaker's last error if its task still has it, and otherwise
// LastError. A traceback names its cause only at the end.
func (v View) BreakerError(breaker OpenBreaker) string {
	if slot := v.m.index.Get(breaker.LastTask); slot != 0 {
		whole := v.m.lastErrorOf(v.m.tasks.At(slot)).Message
		if strings.HasPrefix(whole, breaker.LastError) {
			return strings.Clone(whole)
		}
	}
	return breaker.LastError
}

// OpenBreakers returns up to limit open breakers of a queue by name, starting at from.
func (v View) OpenBreakers(queueName, from string, limit int) (list []OpenBreaker) {
	queue := v.m.queueNames[queueName]
	if queue == nil {
		return nil
	}
	for breaker := range queue.breakers.open.From(from) {
		if len(list) >= limit {
			break
		}
		list = append(list, breaker.view(queue))
	}
	return list
}

// OldestKindBreaker returns the breaker of a queue's kinds that has been open for longest.
func (v View) OldestKindBreaker(queueName string) (OpenBreaker, bool) {
	queue := v.m.queueNames[queueName]
	if queue == nil || queue.settings.Breaker != BreakerKind || queue.breakers.open.Len() == 0 {
		return OpenBreaker{}, false
	}
	var oldest *breaker
	for breaker := range queue.breakers.open.From("") {
		if oldest == nil || breaker.openedAt < oldest.openedAt {
			oldest = breaker
		}
	}
	return oldest.view(queue), true
}

// probedKinds counts the kinds that have an open breaker, and an unheld pending task in a class
// for which suits returns true. Each kind needs one worker slot for its probes.
func (v View) probedKinds(queue *queue, suits func(class *node) bool) uint64 {
	if queue.held || queue.breakers.open.Len() == 0 {
		return 0
	}
	kinds := map[uint32]bool{}
	for _, number := range queue.classes {
		class := v.m.tree.At(number)
		hasTasks := !class.held && class.children.tasks > 0
		if hasTasks && queue.isProbed(v.m, class) && suits(class) {
			kinds[class.index] = true
		}
	}
	return uint64(len(kinds))
}

// isProbed reports whether the kind of a class has an open breaker.
func (q *queue) isProbed(m *Machine, class *node) bool {
	return q.openBreaker(BreakerKind, *m.kinds.At(class.index)) != nil
}
