package main

import "google.golang.org/grpc/mem"

// grpcBuffers returns a pool with a size for each power of two up to 1 MiB. gRPC's default pool has
// none between 32 KiB and 1 MiB, so a message of a few hundred leased tasks would clear and hold a
// whole megabyte.
func grpcBuffers() mem.BufferPool {
	var sizes []int
	for size := 256; size <= 1<<20; size *= 2 {
		sizes = append(sizes, size)
	}
	return mem.NewTieredBufferPool(sizes...)
}
