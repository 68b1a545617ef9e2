//go:build !linux

package exec

import (
	"context"
	"os/exec"
	"time"
)

// runGroup runs a command and kills it when ctx is done. Unlike on Linux, processes that the program starts may outlive it.
func runGroup(ctx context.Context, cmd *exec.Cmd, _ time.Duration, _ groupWatcher) (killed []string, err error) {
	if err := cmd.Start(); err != nil {
		return nil, err
	}
	stop := context.AfterFunc(ctx, func() { _ = cmd.Process.Kill() }) // fails only if the process has already exited
	defer stop()
	return nil, cmd.Wait()
}
