package clock

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/rowlock/rowlock/internal/base/cpuquota"
	"github.com/rowlock/rowlock/task"
)

func TestTickerRestsLongerUnderCPUQuota(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cpuquota.Set(1e-6) // any CPU time exceeds it
		defer cpuquota.Set(0)
		clk := New(time.Now)
		clk.Start(0)
		x := NewTicker(clk, func(_ []task.Command, _ bool, done func([]task.Result, error)) { done([]task.Result{{}}, nil) }, nil)
		x.Due(1, true)
		begin := time.Now()
		x.tick(t.Context())
		if got := time.Since(begin); got <= tickRest {
			t.Errorf("rested for %s, want more than %s", got, tickRest)
		}
	})
}
