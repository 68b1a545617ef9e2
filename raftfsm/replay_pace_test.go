package raftfsm

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/rowlock/rowlock/store/disk"
	"github.com/rowlock/rowlock/task"
)

func TestReplayPace(t *testing.T) {
	const entries, size = 4096, 16 << 10 // 64 MiB
	for name, c := range map[string]struct {
		pacer         *disk.Pacer
		written, want time.Duration
	}{
		"a slowly written log follows the pacer": {disk.NewPacer(1<<20, nil), time.Hour, 64 * time.Second},
		"a quickly written log catches up":       {disk.NewPacer(1<<20, nil), 40 * time.Second, 10 * time.Second},
		"no pacer":                               {nil, time.Hour, 0},
	} {
		synctest.Test(t, func(t *testing.T) {
			p := replayPace{pacer: c.pacer, start: time.Now()}
			for i := range task.Time(entries) {
				if err := p.wait(t.Context(), size, (i+1)*c.written.Microseconds()/entries); err != nil {
					t.Fatal(err)
				}
			}
			if took := time.Since(p.start); took > c.want || took < c.want*9/10 {
				t.Errorf("%s: took %s, want %s", name, took, c.want)
			}
		})
	}
}
