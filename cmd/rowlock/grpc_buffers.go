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
	return cappedPool{mem.NewTieredBufferPool(sizes...)}
}

// maxPooledBuffer is the cap of gRPC's default pool: 2 MiB, and room for a message's other fields.
const maxPooledBuffer = 2<<20 + 8<<10

// cappedPool leaves large buffers to the garbage collector. Otherwise, every message above 1 MiB
// could clear and hold the buffer of the largest one. gRPC does not export its own such pool.
type cappedPool struct{ mem.BufferPool }

func (p cappedPool) Put(buffer *[]byte) {
	if cap(*buffer) <= maxPooledBuffer {
		p.BufferPool.Put(buffer)
	}
}
