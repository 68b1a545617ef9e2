package longlock

import (
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

func TestHoldersTakeTurnsInFakeTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var (
			m       Mutex
			holders sync.WaitGroup
		)
		began := time.Now()
		for range 3 {
			holders.Go(func() {
				m.Lock()
				defer m.Unlock()
				if m.TryLock() {
					t.Error("TryLock locked a held mutex")
				}
				time.Sleep(time.Hour)
			})
		}
		holders.Wait()
		if took := time.Since(began); took != 3*time.Hour || !m.TryLock() {
			t.Errorf("took %s, want 3h and a free mutex", took)
		}
	})
}
