package task

// RewindingTime reports whether a rewind is in progress.
func (v View) RewindingTime() bool { return v.m.isRewinding() }

// HistoryNeedsCorrection reports whether a queue's history has records whose times CorrectFinished
// changes.
func (v View) HistoryNeedsCorrection(queue uint32) bool {
	if queue == 0 || int(queue) >= len(v.m.queues) {
		return false
	}
	h := &v.m.queues[queue].history
	return len(h.corrections) > 0 && h.corrections[len(h.corrections)-1].below > h.first
}

// CorrectFinished corrects the times of a task from DecodeFinished that finished before a rewind.
func (v View) CorrectFinished(t *Task) {
	if !v.HistoryNeedsCorrection(t.QueueNumber) {
		return
	}
	for _, c := range v.m.queues[t.QueueNumber].history.corrections {
		if t.HistorySequence >= c.below {
			continue
		}
		t.EnqueuedAt = c.apply(t.EnqueuedAt)
		t.StartedAt = c.apply(t.StartedAt)
		t.FinishedAt = c.apply(t.FinishedAt)
		fields := cold{errors: t.Errors, interruptions: t.Interruptions, progress: t.Progress, journal: t.journal}
		fields.visitEvents(c.apply)
		t.Progress = fields.progress
		t.Journal = fields.journal.summary()
	}
}
