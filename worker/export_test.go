package worker

import "time"

// SetStuckAfter sets how long after its timeout a handler counts as stuck.
func (w *Worker) SetStuckAfter(d time.Duration) { w.config.stuckAfter = d }
