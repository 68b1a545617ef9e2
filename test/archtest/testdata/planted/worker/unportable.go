package worker

import "syscall"

// Windows has no such function, and the constant overflows an int of 32 bits.
var (
	_     = syscall.Flock
	_ int = 1 << 40
)
