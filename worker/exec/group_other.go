//go:build !linux

package exec

import (
	"context"
	"errors"
	"os/exec"
)

// runGroup runs a command and kills it when ctx is done. Unlike on Linux, processes that the
// program starts may outlive it.
func (c Config) runGroup(ctx context.Context, cmd *exec.Cmd, _ groupWatcher) (killed []string, err error) {
	if c.account != nil {
		return nil, errors.New("only a worker on Linux can run a command as another user")
	}
	if err := cmd.Start(); err != nil {
		return nil, err
	}
	stop := context.AfterFunc(ctx, func() { _ = cmd.Process.Kill() }) // fails only if the process has already exited
	defer stop()
	return nil, cmd.Wait()
}
