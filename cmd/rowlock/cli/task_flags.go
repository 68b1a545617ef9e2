package cli

import (
	"errors"
	"fmt"
	"io"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/pflag"

	"github.com/rowlock/rowlock/input"
	"github.com/rowlock/rowlock/internal/base/largevalue"
	"github.com/rowlock/rowlock/internal/taskfile"
	"github.com/rowlock/rowlock/rpc/message"
	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

// TaskFlags describe one task. The commands that enqueue a task, spawn a child or define a schedule
// share them.
//
// Three methods turn the flags into a task. Each calls the one before it and validates more:
//
//   - Changes only parses the flags. It is for updating a stored task template, where a zero
//     removes an option.
//   - Part also refuses such zeros. It is for a new task whose other fields, such as its queue,
//     the caller has yet to fill in.
//   - Task also sets the queue, and validates the complete task.
type TaskFlags struct {
	payload      string
	raw          bool
	at           string
	delay        time.Duration
	timeout      time.Duration
	ttl          time.Duration
	giveUpAfter  time.Duration
	uniqueWindow time.Duration
	debounceMax  time.Duration
	priority     uint32
	cost         string
	uniqueMode   string
	backoff      BackoffFlags
	dependencies dependencyFlags
	onFailure    rowlockv1.FailureHandler

	// task receives the flags that need no conversion, and Changes fills in the rest.
	task rowlockv1.NewTask
}

// Add registers the flags.
func (t *TaskFlags) Add(flags *pflag.FlagSet) {
	flags.StringVar(&t.task.Kind, "kind", "", "task type, which selects the handler")
	flags.StringVar(&t.payload, "payload", "", "task input: JSON, @file, or - for stdin")
	flags.BoolVar(&t.raw, "raw", false, "do not validate --payload as JSON")

	flags.DurationVar(&t.delay, "delay", 0, "run the task after this delay")
	flags.StringVar(&t.at, "at", "", "run the task at this time, such as 2030-01-31T08:00:00Z")
	flags.Uint32Var(&t.priority, "priority", 5, "priority, from 0 (lowest) to 9 (highest)")

	flags.Uint32Var(&t.task.MaxAttempts, "max-attempts", 0,
		"failed attempts before dead-lettering (default: the queue's)")
	flags.Uint32Var(&t.task.MaxWorkerDeaths, "max-worker-deaths", 0,
		"worker crashes before quarantine (default: the queue's)")
	flags.DurationVar(&t.timeout, "timeout", 0, "timeout for each attempt (default: the queue's)")
	flags.DurationVar(&t.ttl, "ttl", 0,
		"dead-letter the task if it has not started within this time (default: the queue's)")
	flags.DurationVar(&t.giveUpAfter, "give-up-after", 0,
		"stop starting attempts this long after the task is due, and dead-letter it")
	flags.StringVar(&t.cost, "cost", "",
		"number of starts that the task counts as under a rate, 1 to 1,000,000 (default 1)")

	flags.StringVar(&t.task.UniqueKey, "unique-key", "",
		"deduplication key; only one task in the queue can hold it at a time")
	flags.StringVar(&t.uniqueMode, "unique-mode", "",
		"action if the unique key is in use: reject, return, replace or debounce (default reject)")
	flags.DurationVar(&t.uniqueWindow, "unique-window", 0,
		"how long to hold the unique key; 0 holds it until the task finishes")

	flags.StringVar(&t.task.FairKey, "fair-key", "",
		"fairness key, such as a tenant ID; keys in a queue take turns")
	flags.StringVar(&t.task.SingletonKey, "singleton-key", "",
		"run only one task with this key at a time in the queue")
	flags.BoolVar(&t.task.Ordered, "ordered", false,
		"hold --singleton-key until the task finishes, so that tasks run in order")
	flags.StringVar(&t.task.StickyKey, "sticky-key", "",
		"prefer the worker that last ran a task with this key in the queue")
	PairsVar(flags, &t.task.Require, "require",
		"required worker labels, as key=value; pool=NAME requires a pool")
	flags.DurationVar(&t.debounceMax, "debounce-max", 0,
		"with --unique-mode debounce, maximum delay since the first request; 0 is no limit")

	PairsVar(flags, &t.task.Labels, "label", "task labels, as key=value")
	flags.StringVar(&t.task.TraceContext, "trace-context", "",
		"W3C traceparent to continue; 'rowlock enqueue' also reads TRACEPARENT")

	flags.StringSliceVar(&t.task.DependsOn, "depends-on", nil,
		"IDs of tasks that must complete first")
	flags.StringVar(&t.task.BatchId, "batch", "", "ID of the batch to add the task to")
	flags.StringVar(&t.onFailure.Kind, "on-failure", "",
		"kind of the failure task to create if the task becomes a dead letter")
	flags.StringVar(&t.onFailure.Queue, "on-failure-queue", "",
		"queue of the failure task (default: the task's)")
	t.dependencies.add(flags)
	t.backoff.Add(flags)
}

// AddForChild is Add for a child task, which cannot have dependencies or be debounced.
func (t *TaskFlags) AddForChild(flags *pflag.FlagSet) {
	t.Add(flags)
	unsupported := []string{
		"depends-on", "depends-on-failure", "depends-on-end", "cancel-on-parent-failure",
		"debounce-max",
	}
	for _, name := range unsupported {
		flags.Lookup(name).Hidden = true
	}

	flags.Lookup("unique-mode").Usage =
		"action if the unique key is in use: reject or replace (default reject)"
	flags.Lookup("trace-context").Usage = "W3C traceparent to continue (default: the parent's)"
}

// Task builds a complete task for the given queue. In addition to the checks of Part, it applies
// the servers' checks that do not depend on their state.
func (t *TaskFlags) Task(
	p *Program, flags *pflag.FlagSet, queue string,
) (*rowlockv1.NewTask, error) {
	task, err := t.Part(p, flags)
	if err != nil {
		return nil, err
	}
	task.Queue = queue
	if err := taskfile.Check(task); err != nil {
		// The message names fields as in a task file. Before main prints the error, it replaces those
		// names with flag names. It skips errors from Usagef, which is why this one uses Exitf.
		return nil, Exitf(ExitUsage, "%s", err)
	}
	return task, nil
}

// Part builds a new task that the caller will complete. In addition to the parsing of Changes, it
// refuses an explicit zero for inheritedFlags, and checks the ranges of --give-up-after and --cost.
// It does not require a queue, or check that the options fit together.
func (t *TaskFlags) Part(p *Program, flags *pflag.FlagSet) (*rowlockv1.NewTask, error) {
	// The API reads a zero in these options as "use the queue's setting". A user who types a zero is
	// unlikely to mean that, so refuse it.
	for _, name := range inheritedFlags {
		flag := flags.Lookup(name)
		if flag.Changed && (flag.Value.String() == "0" || flag.Value.String() == "0s") {
			return nil, Usagef("--%s %s: want more than 0; omit it to use the queue's setting",
				name, flag.Value)
		}
	}

	part, err := t.Changes(p, flags)
	if err != nil {
		return nil, err
	}
	if err := message.CheckGiveUpAndCost(part); err != nil {
		return nil, Exitf(ExitUsage, "%s", err)
	}
	return part, nil
}

// inheritedFlags are the options for which the API treats zero as "use the queue's setting".
var inheritedFlags = []string{"max-attempts", "max-worker-deaths", "timeout", "ttl"}

// Changes parses the flags into a task, and reads the payload. Unlike Part, it accepts an explicit
// zero, with which 'schedule set' removes an option from the stored task. The result points into t.
func (t *TaskFlags) Changes(p *Program, flags *pflag.FlagSet) (*rowlockv1.NewTask, error) {
	if err := AtMostOne(flags, "delay", "at"); err != nil {
		return nil, err
	}

	var err error
	if t.task.RunAt, err = p.RunTime(t.at, t.delay); err != nil {
		return nil, err
	}
	if t.task.UniqueMode, err = taskfile.UniqueMode(t.uniqueMode); err != nil {
		return nil, Usagef("--unique-mode %s", err)
	}
	if t.task.Backoff, err = t.backoff.Value(flags); err != nil {
		return nil, err
	}

	for i, id := range t.task.DependsOn {
		if t.task.DependsOn[i], err = TaskID(id); err != nil {
			return nil, err
		}
	}
	if flags.Changed("batch") {
		if t.task.BatchId, err = BatchID(t.task.BatchId); err != nil {
			return nil, Usagef("--batch: %s", err)
		}
	}
	if err := t.dependencies.applyTo(&t.task); err != nil {
		return nil, err
	}

	// The API distinguishes an absent option from a zero for these fields, so they are set only if
	// their flags were given.
	if t.onFailure.GetKind() != "" || t.onFailure.GetQueue() != "" {
		t.task.OnFailure = &t.onFailure
	}
	if flags.Changed("priority") {
		t.task.Priority = &t.priority
	}
	if err := t.setGiveUpAndCost(flags); err != nil {
		return nil, err
	}

	t.task.DelaySeconds = max(t.delay, 0).Seconds()
	t.task.TimeoutSeconds = t.timeout.Seconds()
	t.task.TtlSeconds = t.ttl.Seconds()
	t.task.UniqueWindowSeconds = t.uniqueWindow.Seconds()
	t.task.DebounceMaxSeconds = t.debounceMax.Seconds()

	if t.task.Payload, err = ReadPayload(p, "--payload", t.payload, t.raw); err != nil {
		return nil, err
	}
	return &t.task, nil
}

// setGiveUpAndCost copies --give-up-after and --cost to the task if they were set, even to zero.
func (t *TaskFlags) setGiveUpAndCost(flags *pflag.FlagSet) error {
	if flags.Changed("give-up-after") {
		t.task.GiveUpAfterSeconds = new(t.giveUpAfter.Seconds())
	}
	if !flags.Changed("cost") {
		return nil
	}

	// An integer flag would refuse a negative or fractional cost without naming the range.
	digits, err := input.Whole(t.cost)
	cost, parseErr := strconv.ParseUint(digits, 10, 32)
	if err != nil || parseErr != nil {
		return Usagef("--cost %q: want an integer from 1 to 1,000,000", t.cost)
	}
	t.task.Cost = new(uint32(cost))
	return nil
}

// ReadPayload returns the payload that the value of a flag specifies: JSON, @file, or - for stdin.
// raw disables JSON validation. It reads at most one byte more than the size limit, which is enough
// to detect an oversized payload.
func ReadPayload(p *Program, flag, text string, raw bool) ([]byte, error) {
	var source io.Reader
	switch {
	case text == "":
		return nil, nil
	case raw && text != "-" && text[0] != '@':
		return []byte(text), nil
	case text == "-":
		source = p.Stdin
	case text[0] == '@':
		file, err := os.Open(text[1:])
		if err != nil {
			return nil, Usagef("%s: %s", flag, err)
		}
		defer file.Close()
		if info, err := file.Stat(); err == nil && info.IsDir() {
			return nil, Usagef("%s %s: a directory, not a file", flag, text)
		}
		source = file
	default:
		return normalizeJSONPayload([]byte(text), flag)
	}

	payload, err := io.ReadAll(io.LimitReader(source, taskfile.MaxPayloadBytes+1))
	if err != nil {
		return nil, fmt.Errorf("reading the payload: %w", err)
	}
	if len(payload) > taskfile.MaxPayloadBytes {
		return nil, Usagef(
			"the payload exceeds the limit of %d MiB: store it elsewhere and enqueue a reference to it; see %s",
			taskfile.MaxPayloadBytes>>20, largevalue.Guide)
	}

	if raw {
		return payload, nil
	}
	normalized, err := normalizeJSONPayload(payload, flag+" "+text)
	if err != nil && !strings.HasSuffix(strings.ToLower(text), ".json") {
		return payload, nil // Stdin and files not named *.json can contain any bytes.
	}
	return normalized, err
}

// normalizeJSONPayload converts a payload to UTF-8 and checks that it is valid JSON.
func normalizeJSONPayload(payload []byte, source string) ([]byte, error) {
	text, err := input.Text(payload)
	if err == nil {
		err = input.CheckJSON(text)
	}
	if err == nil {
		return text, nil
	}
	problem := err.Error()
	if syntax, ok := errors.AsType[*input.JSONError](err); ok {
		problem = syntax.Detail()
	}
	return nil, Usagef("%s is not valid JSON (%s): fix it, or pass --raw to send it unchanged", source, problem)
}

// dependencyFlags specify dependencies on outcomes other than success, and what happens when a
// required parent fails.
type dependencyFlags struct {
	dependsOnFailure      []string
	dependsOnEnd          []string
	cancelOnParentFailure bool
}

func (d *dependencyFlags) add(flags *pflag.FlagSet) {
	flags.StringSliceVar(&d.dependsOnFailure, "depends-on-failure", nil,
		"IDs of tasks that must fail first; if any completes, this task is cancelled (not_needed)")
	flags.StringSliceVar(&d.dependsOnEnd, "depends-on-end", nil,
		"IDs of tasks that must finish first, with any outcome")
	flags.BoolVar(&d.cancelOnParentFailure, "cancel-on-parent-failure", false,
		"cancel the task instead of dead-lettering it if a required parent fails")
}

// applyTo adds the dependencies and the policy for a failed parent to a task.
func (d *dependencyFlags) applyTo(task *rowlockv1.NewTask) error {
	lists := []struct {
		ids  []string
		when rowlockv1.Dependency_When
	}{
		{d.dependsOnFailure, rowlockv1.Dependency_failure},
		{d.dependsOnEnd, rowlockv1.Dependency_any},
	}
	for _, list := range lists {
		for _, arg := range list.ids {
			id, err := TaskID(arg)
			if err != nil {
				return err
			}
			dependency := &rowlockv1.Dependency{TaskId: id, When: list.when}
			task.Dependencies = append(task.Dependencies, dependency)
		}
	}

	if d.cancelOnParentFailure {
		task.OnParentFailure = rowlockv1.ParentFailure_cancel
	}
	return nil
}
