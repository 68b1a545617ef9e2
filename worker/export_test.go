package worker

import "time"

// SetTimeoutScale does nothing. The tests of released versions call it, and test/behavior compiles them with this file.
func (*Worker) SetTimeoutScale(int) {}

// SetStuckAfter sets how long after its timeout a handler counts as stuck.
func (w *Worker) SetStuckAfter(d time.Duration) { w.config.stuckAfter = d }
