package store

import "os"

// Close exits the process, which only a program may do.
func Close() { os.Exit(1) }
