package operation

import (
	"context"
	"fmt"
	"io"
	"time"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/cmd/rowlock/cli"
	"github.com/rowlock/rowlock/internal/base/advice"
	"github.com/rowlock/rowlock/internal/render"
)

// dependentsTimeout limits the count behind warnOfDeadDependents.
const dependentsTimeout = 2 * time.Second

// warnOfDeadDependents says how many tasks have died because of a dependency, and could now run. A
// retry of some dead letters, such as those with one error, does not revive their dependents. The
// warning is advisory, so errors are ignored.
func warnOfDeadDependents(ctx context.Context, c *cli.Connection, w io.Writer) {
	const where = `reason == "dependency_failed"`
	ctx, cancel := context.WithTimeout(ctx, dependentsTimeout)
	defer cancel()
	dead := client.Selection{AllQueues: true, States: []client.State{client.DeadLetter}, Where: where}
	count, err := c.Operations().Count(ctx, client.RetryAction, dead)
	if err != nil {
		return
	}
	if n := count.Matched - count.DependencyFailed - count.KeyHeld - count.Outdated; n > 0 {
		fmt.Fprintf(w, "Warning: %s whose dependency had failed can now be retried too: rowlock dlq retry --where %s\n",
			render.Count(int(n), "dead letter"), advice.ShellWord(where))
	}
}
