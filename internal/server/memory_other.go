//go:build !darwin && !linux

package server

// kernelMemory returns 0: these systems need --memory-limit.
func kernelMemory() int64 { return 0 }
