package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
)

// syncedTasks is the number of tasks over which sync system calls are counted.
const syncedTasks = 50

// countSyncs enqueues tasks one at a time and returns the servers' sync system calls per task. Fewer than one is an error, because the peer
// then acknowledges tasks that are not durable. It returns -1 if strace is missing or the peer has no server process.
func countSyncs(ctx context.Context, h *host, s system) (each float64, err error) {
	strace, err := exec.LookPath("strace")
	if err != nil || len(h.servers) == 0 && h.cluster == nil {
		return -1, nil
	}
	const queue = "syncs"
	if err := s.declare(ctx, queue); err != nil {
		return 0, err
	}
	p, err := s.produce(ctx, queue)
	if err != nil {
		return 0, err
	}
	defer p.close()
	l := newLedger()
	if err := send(ctx, p, l, 1); err != nil { // the first task may create the queue
		return 0, err
	}
	processes, err := h.processes()
	if err != nil {
		return 0, err
	}
	calls := filepath.Join(h.dir, "syncs")
	trace := exec.CommandContext(ctx, strace, "-f", "-e", "trace=fsync,fdatasync,sync_file_range,msync,syncfs,sync", "-o", calls, "-p", strings.Trim(strings.ReplaceAll(fmt.Sprint(processes), " ", ","), "[]"))
	messages, err := trace.StderrPipe()
	if err != nil {
		return 0, err
	}
	if err := trace.Start(); err != nil {
		return 0, err
	}
	attached, problem := awaitAttached(messages, len(processes))
	if attached {
		for range syncedTasks {
			if err := send(ctx, p, l, 1); err != nil {
				return 0, errors.Join(err, trace.Process.Kill(), trace.Wait())
			}
		}
	}
	_ = trace.Process.Signal(syscall.SIGINT) // strace detaches from the servers
	_ = trace.Wait()                         // it exits from that signal
	if !attached {
		return 0, fmt.Errorf("strace cannot attach to the servers: %s", problem)
	}
	text, err := os.ReadFile(calls)
	if err != nil {
		return 0, err
	}
	count := bytes.Count(text, []byte("sync")) - bytes.Count(text, []byte("resumed>"))
	if count < syncedTasks {
		return 0, fmt.Errorf("%d tasks were acknowledged with only %d sync calls", syncedTasks, count)
	}
	return float64(count) / syncedTasks, nil
}

// awaitAttached reads strace's messages until it has attached to n processes. If strace exits first, it returns false and the messages.
func awaitAttached(messages io.Reader, n int) (bool, string) {
	var text []byte
	for part := make([]byte, 4096); ; {
		read, err := messages.Read(part)
		text = append(text, part[:read]...)
		if bytes.Count(text, []byte(" attached")) >= n {
			return true, ""
		}
		if err != nil {
			return false, strings.TrimSpace(string(text))
		}
	}
}
