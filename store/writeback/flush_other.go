//go:build !linux

package writeback

import "os"

// flush does nothing on this platform.
func flush(*os.File, int64, int64, int64) error { return nil }
