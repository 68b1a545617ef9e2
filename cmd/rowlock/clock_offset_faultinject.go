//go:build faultinject

package main

import (
	"fmt"
	"os"
	"sync"
	"sync/atomic"
	"time"
	"unsafe"
)

// clockOffsetVariable names the environment variable with the path of a file that holds a duration,
// such as -720h. The duration is added to the wall clock of a test binary. Replacing the file steps
// the clock of the running process, as NTP or an operator would.
const clockOffsetVariable = "ROWLOCK_TEST_CLOCK_OFFSET_FILE"

// clockOffset returns the offset, which a goroutine keeps up to date so that reading the clock
// stays cheap.
var clockOffset = sync.OnceValue(func() *atomic.Int64 {
	var offset atomic.Int64
	path, ok := os.LookupEnv(clockOffsetVariable)
	if !ok {
		return &offset
	}
	offset.Store(int64(readOffset(path)))
	go func() {
		for range time.Tick(20 * time.Millisecond) {
			offset.Store(int64(readOffset(path)))
		}
	}()
	return &offset
})

// readOffset returns 0 if the file does not exist.
func readOffset(path string) time.Duration {
	text, err := os.ReadFile(path)
	if err != nil {
		return 0
	}
	offset, err := time.ParseDuration(string(text))
	if err != nil {
		panic(fmt.Sprintf("%s: %s", clockOffsetVariable, err))
	}
	return offset
}

// withClockOffset shifts the wall clock reading of now. Like a real step of the clock, and unlike
// Time.Add, it leaves the monotonic reading unchanged. Package time has no function for that.
func withClockOffset(now time.Time) time.Time {
	type readings struct {
		_         uint64
		monotonic int64
	}
	offset := time.Duration(clockOffset().Load())
	shifted := now.Add(offset)
	(*readings)(unsafe.Pointer(&shifted)).monotonic = (*readings)(unsafe.Pointer(&now)).monotonic
	if shifted.Sub(now) != 0 || shifted.UnixNano()-now.UnixNano() != int64(offset) {
		panic(fmt.Sprintf("cannot shift the clock by %s: the offset is too large, or the layout of time.Time has changed", offset))
	}
	return shifted
}
