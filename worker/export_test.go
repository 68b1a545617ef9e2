package worker

import "time"

// SetTimeoutScale multiplies the worker's internal timeouts; see Config.scaled.
func (w *Worker) SetTimeoutScale(times int) { w.config.timeoutScale = times }

// SetStuckAfter sets how long after its timeout a handler counts as stuck.
func (w *Worker) SetStuckAfter(d time.Duration) { w.config.stuckAfter = d }
