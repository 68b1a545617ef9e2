//go:build !linux

package store

import "os"

// punchHole does nothing on this platform.
func punchHole(*os.File, int64, int64) {}
