package operation

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/cmd/rowlock/cli"
	"github.com/rowlock/rowlock/internal/render"
)

const (
	// warningTime limits the count for a warning, which must not hold up a script.
	warningTime = 5 * time.Second
	// idsPerFilter is how many task IDs fit in the text of one filter.
	idsPerFilter = 200

	skipAdvice = "To skip such tasks, use --keep-dependencies."
)

// DeadLetters returns selections of the dead letters among the given tasks. The IDs must be
// canonical.
func DeadLetters(ids []string) (selections []client.Selection) {
	for part := range slices.Chunk(ids, idsPerFilter) {
		where := `id in ["` + strings.Join(part, `","`) + `"]`
		selections = append(selections, client.Selection{States: []client.State{client.DeadLetter}, Where: where})
	}
	return selections
}

// WarnOfFailedDependencies warns if the action is a retry that runs selected tasks which
// --keep-dependencies would skip. The warning is advisory, so errors are ignored.
func (o *Runner) WarnOfFailedDependencies(ctx context.Context, c *cli.Connection, selections ...client.Selection) {
	if o.Action != client.RetryAction || o.KeepDependencies {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, warningTime)
	defer cancel()

	tasks := 0
	for _, sel := range selections {
		sel.KeepDependencies = true
		n, err := c.Operations().Count(ctx, o.Action, sel)
		if err != nil {
			break
		}
		if !n.Complete {
			fmt.Fprintln(o.Program.Stderr, "Warning: this retry also runs any tasks whose dependencies have failed. "+skipAdvice)
			return
		}
		tasks += int(n.DependencyFailed)
	}
	if tasks > 0 {
		fmt.Fprintf(o.Program.Stderr, "Warning: this retry runs %s although a dependency has failed. %s\n", render.Count(tasks, "task"), skipAdvice)
	}
}
