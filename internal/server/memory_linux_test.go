package server

import (
	"os"
	"testing"
	"testing/fstest"
)

func TestMemoryIsFoundWithoutProc(t *testing.T) {
	want := kilobytes(os.DirFS("/"), "proc/meminfo", "MemTotal:") // a container may show less than the kernel has
	if got := availableMemory(fstest.MapFS{}); got == 0 || got < want {
		t.Errorf("got %d bytes without /proc/meminfo, want at least %d", got, want)
	}
}
