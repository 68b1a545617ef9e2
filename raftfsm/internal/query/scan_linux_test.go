package query

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rowlock/rowlock/internal/base/cpuquota"
	"github.com/rowlock/rowlock/task"
)

func TestScanRestsUnderCPUQuota(t *testing.T) {
	read := func(func(*View) error) error {
		<-time.After(time.Millisecond)
		return errors.New("no view")
	}
	for name, step := range map[string]func(*Scan){
		"Next":  func(s *Scan) { _, _ = s.Next(t.Context(), read, 1) },
		"Each":  func(s *Scan) { _ = s.Each(t.Context(), read, func(*task.Task) {}) },
		"Count": func(s *Scan) { _, _ = s.Count(t.Context(), read) },
	} {
		synctest.Test(t, func(t *testing.T) {
			cpuquota.Set(1e-6) // any CPU time exceeds it
			defer cpuquota.Set(0)
			s, begin := &Scan{}, time.Now()
			step(s)
			step(s)
			if got := time.Since(begin); got <= 2*time.Millisecond {
				t.Errorf("%s: two steps of 1 ms took %s, want a rest between them", name, got)
			}
		})
	}
}
