package task

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/rowlock/rowlock/cmd/rowlock/cli"
	"github.com/rowlock/rowlock/internal/render"
	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

// This file has 'task steps', which lists a task's journal, and the parts of 'task retry' and 'task
// cancel' (change.go) that concern steps. Most of those only add notes that tell the user what will
// run again.

func stepsCommand(p *cli.Program) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "steps ID",
		Short: "List a task's steps, checkpoints, sleeps, signals, messages and children",
		Long: `List a task's steps, checkpoints, sleeps, signals, messages, races and children.

The state of a failure or timeout says what a retry of the task does with it. A retry may repeat the entry, which is
shown as reopened once a retry has asked for that. If later work may depend on the failure, a retry keeps the failure
and gives it to the handler again, unless 'rowlock task retry --only-step' names the entry.
A step whose value could not be stored is reopened at once, and 'rowlock task complete-step' can supply a value.
An interrupted entry is where the handler received a graceful cancellation.

The table shortens values. With -o json, each entry has its whole value, in value_base64 if it is not JSON.
A finished task has large step results only if its queue had --keep-step-values when it finished.`,
		Example: "  rowlock task steps 000000000001A\n" +
			"  rowlock task steps 000000000001A -o json | jq -r '.[].child_id // empty'\n" +
			"  rowlock task steps 000000000001A -o json | jq '.[] | select(.name == \"plan\").value'",
		Args: cli.Args(1, 1),
	}

	connect := p.ClientFlags(cmd.Flags())
	out := p.OutputFlag(cmd)
	connect.PayloadKeys(cmd.Flags())
	stale := cli.StaleFlag(cmd.Flags())

	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		id, err := cli.TaskID(args[0])
		if err != nil {
			return err
		}
		return connect.Run(cmd, func(ctx context.Context, c *cli.Connection) error {
			journal := &rowlockv1.Journal{More: true}
			if err := completeJournal(ctx, c, id, journal, *stale); err != nil {
				return cli.AboutTask(id, err)
			}

			entries := render.NewSteps(journal)
			err := cli.PrintList(out, render.Steps(p.Now()), entries, "No steps.")
			if out.People() {
				printStepNotes(p.Stderr, entries)
			}
			return err
		})
	}
	return cmd
}

// printStepNotes explains why values are omitted, and names the first step that is reopened.
func printStepNotes(w io.Writer, entries []render.Step) {
	if why := render.WhyOmitted(entries...); why != "" {
		fmt.Fprintf(w, "Some values are omitted: %s.\n", why)
	}

	runsAgain := func(step render.Step) bool { return step.Reopened && step.Run }
	if i := slices.IndexFunc(entries, runsAgain); i >= 0 {
		fmt.Fprintf(w,
			"Step %q is reopened: the task's next attempt runs it again, "+
				"unless you supply its value with 'rowlock task complete-step'.\n",
			entries[i].Name)
	}
}

// completeJournal appends the remaining pages to a journal, which may be nil.
func completeJournal(
	ctx context.Context, c *cli.Connection, id string, journal *rowlockv1.Journal, stale bool,
) error {
	return appendPages(ctx, c, &rowlockv1.ListStepsRequest{TaskId: id, Stale: stale}, journal)
}

// appendPages repeats the request until the journal is complete or a page is empty.
func appendPages(
	ctx context.Context, c *cli.Connection,
	request *rowlockv1.ListStepsRequest, journal *rowlockv1.Journal,
) error {
	for journal.GetMore() {
		if n := len(journal.Entries); n > 0 {
			request.After = journal.Entries[n-1].GetNumber()
		}
		response, err := c.StepAPI.ListSteps(ctx, request)
		if err != nil {
			return err
		}

		page := response.GetJournal()
		journal.Entries = append(journal.Entries, page.GetEntries()...)
		journal.Total = uint32(len(journal.Entries))
		journal.More = page.GetMore() && len(page.GetEntries()) > 0
	}
	return nil
}

// stepRules is the feature level of mailboxes, graceful cancellation and --only-step. An older
// server ignores their request fields.
const stepRules = 6

// retryStep retries one task from a journal entry, or repeats only that entry, and describes the
// effect in notes.
func retryStep(c *cli.Connection, name string, only bool, notes io.Writer) bulk {
	call := func(ctx context.Context, ids []string, requestID string) ([]*rowlockv1.TaskResult, error) {
		if only {
			if err := c.RequireFeatureLevel(ctx, stepRules, "--only-step"); err != nil {
				return nil, err
			}
		}

		// List the signals first, because the handler may forget them after the retry.
		id := ids[0]
		kept := describeKeptSignals(ctx, c, id, name)
		response, err := c.StepAPI.RetryFromStep(ctx, &rowlockv1.RetryFromStepRequest{
			TaskId:    id,
			Name:      name,
			Only:      only,
			RequestId: requestID,
		})
		result := &rowlockv1.TaskResult{Id: id}
		if response.GetTaskId() != id {
			result.NewId = response.GetTaskId()
		}

		describeRemoved(notes, response)
		if err == nil {
			fmt.Fprint(notes, kept)
			if !only {
				noteIdempotencyKeys(ctx, c, result, notes)
			}
		}
		return []*rowlockv1.TaskResult{result}, err
	}
	return bulk{done: "retried", call: call}
}

// noteIdempotencyKeys warns that repeated steps keep their idempotency keys. It writes nothing if
// the retry created a new task in a cluster below the level stepRules, where they get new keys.
func noteIdempotencyKeys(
	ctx context.Context, c *cli.Connection, result *rowlockv1.TaskResult, notes io.Writer,
) {
	if result.GetNewId() != "" {
		if err := c.RequireFeatureLevel(ctx, stepRules, "a retry"); err != nil {
			return
		}
	}
	fmt.Fprintln(notes,
		"A step keeps its idempotency key if its name stays the same, so a service that deduplicates "+
			"does not repeat its effect, even one that was undone. "+
			"A step with a new name has a new key. To start over, enqueue a new task.")
}

func isArrivedSignal(entry *rowlockv1.JournalEntry) bool {
	return entry.GetKind() == rowlockv1.JournalEntry_signal &&
		entry.GetState() == rowlockv1.JournalEntry_done
}

// describeRemoved lists the entries that a retry has removed from the journal.
func describeRemoved(w io.Writer, response *rowlockv1.RetryFromStepResponse) {
	if response.GetReplayed() { // the journal had already changed
		return
	}

	var again []string
	for _, entry := range response.GetRemoved() {
		if isArrivedSignal(entry) {
			fmt.Fprintf(w, "Discarded signal %q: send it again.\n", entry.GetName())
		} else {
			again = append(again, fmt.Sprintf("%s %q", entry.GetKind(), entry.GetName()))
		}
	}

	if more := int(response.GetRemovedTotal()) - len(response.GetRemoved()); more > 0 {
		again = append(again, fmt.Sprintf("and %d more", more))
	}
	if len(again) > 0 {
		fmt.Fprintf(w, "Will run again: %s.\n", strings.Join(again, ", "))
	}
}

// describeKeptSignals returns a line that lists the signals that a retry of the named entry keeps,
// or "" if there are none. An error must not prevent the retry, so it becomes part of the line.
func describeKeptSignals(ctx context.Context, c *cli.Connection, id, name string) string {
	journal := &rowlockv1.Journal{More: true}
	request := &rowlockv1.ListStepsRequest{TaskId: id, OmitValues: true}
	if err := appendPages(ctx, c, request, journal); err != nil {
		return fmt.Sprintf("Signals that have arrived are kept, but could not be listed: %v\n", err)
	}

	var kept []string
	for _, entry := range journal.GetEntries() {
		if isArrivedSignal(entry) && entry.GetName() != name {
			kept = append(kept, strconv.Quote(entry.GetName()))
		}
	}
	if len(kept) == 0 {
		return ""
	}

	const limit = 100
	if more := len(kept) - limit; more > 0 {
		kept = append(kept[more:], fmt.Sprintf("and %d earlier ones", more))
	}
	return fmt.Sprintf(
		"Kept signals: %s. The handler receives them again, even if a repeated step has a new result.\n",
		strings.Join(kept, ", "))
}

// noteRepeatedSteps adds a warning to notes for each finished task whose steps a retry runs again.
// It checks the first 100.
func noteRepeatedSteps(c *cli.Connection, retry bulk, notes io.Writer) bulk {
	left := 100
	call := func(ctx context.Context, ids []string, requestID string) ([]*rowlockv1.TaskResult, error) {
		results, err := retry.call(ctx, ids, requestID)
		for _, result := range results {
			// A task that is corrected in place keeps its ID and its steps.
			isNewTask := result.GetNewId() != "" && result.GetNewId() != result.GetId()
			if !isNewTask || result.GetError().GetCode() != 0 || left == 0 {
				continue
			}

			left--
			if keys := repeatedKeys(ctx, c, result.GetId()); keys != "" {
				fmt.Fprintf(notes,
					"Warning: task %s had finished, so task %s runs all its steps again, with %s idempotency keys. "+
						"Use --from-step to keep earlier steps.\n",
					result.GetId(), result.GetNewId(), keys)
			}
		}
		return results, err
	}
	return bulk{done: retry.done, call: call}
}

// repeatedKeys describes the idempotency keys with which a retry repeats the steps of a finished
// task. It returns "" if none are repeated. The retry has succeeded, so errors are ignored.
func repeatedKeys(ctx context.Context, c *cli.Connection, id string) string {
	steps, _ := c.StepAPI.ListSteps(ctx, &rowlockv1.ListStepsRequest{TaskId: id, OmitValues: true})
	if steps.GetJournal().GetTotal() == 0 {
		return ""
	}
	if err := c.RequireFeatureLevel(ctx, stepRules, "a retry"); err != nil {
		return "new"
	}

	old, _ := c.TaskAPI.GetTask(ctx, &rowlockv1.GetTaskRequest{Id: id, OmitPayload: true})
	if old.GetTask().GetState() == rowlockv1.Task_cancelled { // a cancelled task keeps its steps
		return ""
	}
	return "the same"
}

// noteReasons adds a warning to notes for each reason with one of the codes that the explanation of
// a retried task had. It checks the first 100 tasks, and ignores errors, which must not prevent the
// retry.
func noteReasons(c *cli.Connection, retry bulk, notes io.Writer, codes ...string) bulk {
	left := 100
	call := func(ctx context.Context, ids []string, requestID string) ([]*rowlockv1.TaskResult, error) {
		before := make([]*rowlockv1.ExplainTaskResponse, min(left, len(ids)))
		left -= len(before)
		for i := range before {
			before[i], _ = c.TaskAPI.ExplainTask(ctx, &rowlockv1.ExplainTaskRequest{Id: ids[i]})
		}

		results, err := retry.call(ctx, ids, requestID)
		for i, result := range results[:min(len(results), len(before))] {
			retried := err == nil && result.GetError().GetCode() == 0
			for _, reason := range before[i].GetReasons() {
				if retried && slices.Contains(codes, reason.GetCode()) {
					fmt.Fprintf(notes, "Warning: task %s %s.\n", ids[i], reason.GetMessage())
				}
			}
		}
		return results, err
	}
	return bulk{done: retry.done, call: call}
}

// reportCancellations says what became of the first 10 tasks of a graceful cancellation: each may
// have ended, or have an earlier deadline than the request had. It ignores errors, because the
// request has succeeded.
func reportCancellations(ctx context.Context, c *cli.Connection, w io.Writer, ids []string) {
	for _, id := range ids[:min(len(ids), 10)] {
		resp, _ := c.TaskAPI.ExplainTask(ctx, &rowlockv1.ExplainTaskRequest{Id: id})
		for _, reason := range resp.GetReasons() {
			switch reason.GetCode() {
			case "finished", "dead_letter", "cancelling", "compensation_unfinished":
				fmt.Fprintf(w, "Task %s %s.\n", id, reason.GetMessage())
			}
		}
	}
}
