package main

import (
	"testing"

	"google.golang.org/grpc/mem"
)

func TestGRPCBuffersFitTheirMessages(t *testing.T) {
	pool := grpcBuffers()
	for size := 1 << 10; size <= 4<<20; size += size / 3 {
		buffer := pool.Get(size)
		if len(*buffer) != size || cap(*buffer) >= 2*size {
			t.Errorf("a message of %d bytes got a buffer of length %d and capacity %d", size, len(*buffer), cap(*buffer))
		}
		pool.Put(buffer)
	}
}

func TestLargeGRPCBuffersAreNotKept(t *testing.T) {
	pool := grpcBuffers()
	for range 20 { // sync.Pool can drop any one buffer
		pool.Put(pool.Get(4 << 20))
		if buffer := pool.Get(1<<20 + 1); cap(*buffer) > 2<<20 {
			t.Fatalf("a message of 1 MiB got a buffer of %d bytes", cap(*buffer))
		}
	}
}

func BenchmarkGRPCBuffers(b *testing.B) {
	for name, pool := range map[string]mem.BufferPool{"default": mem.DefaultBufferPool(), "ours": grpcBuffers()} {
		b.Run(name, func(b *testing.B) {
			for b.Loop() {
				pool.Put(pool.Get(40 << 10))
			}
		})
	}
}
