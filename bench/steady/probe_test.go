package main

import (
	"errors"
	"io"
	"testing"
	"testing/synctest"
	"time"
)

func TestProbeReportsTheLongestWrite(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p, writes := &probe{}, []time.Duration{time.Millisecond, 5 * time.Second, time.Second}
		err := p.run(func() error {
			if len(writes) == 0 {
				return io.ErrShortWrite
			}
			time.Sleep(writes[0])
			writes = writes[1:]
			return nil
		})
		if first, second := p.takeLongest(), p.takeLongest(); !errors.Is(err, io.ErrShortWrite) || first != 5*time.Second || second != 0 {
			t.Errorf("got %s and then %s, want 5s and 0s: %v", first, second, err)
		}
	})
}
