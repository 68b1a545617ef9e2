//go:build faultinject

package main

import (
	"fmt"
	"os"
	"time"
)

// testClockVariable names the environment variable that sets the start time of a test binary's
// clock, in RFC 3339 format. It lets tests load old data without the data appearing to have aged.
const testClockVariable = "ROWLOCK_TEST_CLOCK"

var clockStart = time.Now()

// wallClock returns the current time plus the clock offset, or the time in testClockVariable plus
// the time since the process started.
func wallClock() time.Time {
	text, ok := os.LookupEnv(testClockVariable)
	if !ok {
		return withClockOffset(time.Now())
	}
	begin, err := time.Parse(time.RFC3339, text)
	if err != nil {
		panic(fmt.Sprintf("%s: %s", testClockVariable, err))
	}
	return begin.Add(time.Since(clockStart))
}
