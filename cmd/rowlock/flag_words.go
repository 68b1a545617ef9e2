package main

import (
	"context"
	"errors"
	"regexp"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/rowlock/rowlock/cmd/rowlock/cli"
	"github.com/rowlock/rowlock/internal/base/view"
	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

// fieldFlags maps API field names, without the prefixes in fieldPrefixes, to the flags that set
// them. Names in capitals are positional arguments. If a field has several candidates, flagForField
// prefers a flag that was set, and then the first that the command has. The fields of tasks and
// queue settings are listed only if their flag has another name; see flagsOf.
var fieldFlags = map[string][]string{
	// Tasks and queues.
	"queue": {"queue", "QUEUE"}, "payload_json": {"payload"}, "run_at": {"at"}, "labels": {"label"},
	"dependencies": {"depends-on-failure", "depends-on-end"}, "on_parent_failure": {"cancel-on-parent-failure"}, "batch_id": {"batch"},
	"message_id": {"message-id"}, "grace_seconds": {"grace"}, "initial_seconds": {"backoff-initial"}, "backoff.delays_seconds": {"retry-delays"},
	"rate.tasks": {"rate"}, "rate.per_seconds": {"rate"}, "key_rate.tasks": {"key-rate"}, "key_rate.per_seconds": {"key-rate"},
	"fair_weights": {"fair-weight"}, "for_seconds": {"for"}, "reason": {"reason"},
	"on_failure.kind": {"on-failure"}, "on_failure.queue": {"on-failure-queue"},
	// Schedules.
	"expression": {"cron", "every"}, "time_zone": {"zone"}, "jitter_seconds": {"jitter"}, "start_at": {"start"}, "end_at": {"end"},
	"misfire.policy": {"misfire"}, "misfire.catch_up_ticks": {"catch-up"}, "misfire.grace_seconds": {"grace"}, "overlap": {"overlap"},
	"deadline_seconds": {"deadline"}, "expression.except": {"except", "cron"},

	"workflow": {"workflow"}, "batch": {"batch"}, "history_ticks": {"history"}, "max_runs": {"max-runs"}, "max_failures": {"max-failures"}, "from": {"from"}, "to": {"to"}, "max_ticks": {"max"},
	// Lists, selections and operations.
	"where": {"where"}, "states": {"state"}, "worker_id": {"worker"}, "limit": {"limit"}, "cursor": {"cursor"}, "after": {"after"},
	"older_than_seconds": {"older-than"}, "canary": {"canary"}, "canary.wait_seconds": {"canary-wait"},
	"canary.max_failed_percent": {"canary-max-failed"}, "waiting_for": {"waiting-for"},
	// Batches, members and common fields.
	"on_success": {"on-success"}, "on_death": {"on-death"}, "on_complete": {"on-complete"}, "idle_timeout_seconds": {"idle-timeout"},
	"request_id": {"request-id"}, "bytes_per_second": {"rate"}, "name": {"NAME", "QUEUE", "name"}, "id": {"ID", "BATCH", "MEMBER"}, "ids": {"ID"},
	"worker": {"WORKER"},
}

// whenAny is the API's notation, in error messages, for a dependency that accepts any outcome.
const whenAny = "(when: any)"

// fieldPrefixes are the names of enclosing messages, which are removed from a field path before it
// is looked up.
var fieldPrefixes = []string{"tasks.", "task.", "spec.", "settings.", "selection.", "start.", "target.", "keys."}

var (
	fieldName  = regexp.MustCompile(`[a-z]+(?:_[a-z]+)*(?:\[\d+\])?(?:\.[a-z]+(?:_[a-z]+)*(?:\[\d+\])?)*`)
	fieldIndex = regexp.MustCompile(`\[\d+\]`)
)

// inFlags replaces API field names in an error with the corresponding flags of cmd. It keeps the
// field names if the input came from --from-file, because task files use the same names.
func inFlags(cmd *cobra.Command, err error) error {
	if _, usage := errors.AsType[*cli.UsageError](err); err == nil || cmd == nil || usage {
		return err
	}
	code, text := cli.Explain(context.Background(), err)
	if code != cli.ExitUsage {
		if strings.Contains(text, whenAny) && cmd.Flags().Lookup("depends-on-end") != nil {
			return cli.Exitf(code, "%s", strings.Replace(text, whenAny, "(--depends-on-end)", 1))
		}
		return err
	}
	if file := cmd.Flags().Lookup("from-file"); file != nil && file.Changed {
		return err
	}
	return cli.Exitf(code, "%s", replaceFieldNames(cmd, text))
}

// replaceFieldNames replaces field names in text with flags. A name that could be an ordinary word,
// such as "queue", is replaced only at the start of the text. Quoted text is user input and is left
// unchanged.
func replaceFieldNames(cmd *cobra.Command, text string) string {
	if flag, rest, ok := strings.Cut(text, ": "); ok && strings.HasSuffix(flag, "where") { // Filters have their own field names.
		return replaceFieldNames(cmd, flag) + ": " + rest
	}
	parts := strings.Split(text, `"`)
	for i := 0; i < len(parts); i += 2 {
		var out strings.Builder
		end := 0
		for _, at := range fieldName.FindAllStringIndex(parts[i], -1) {
			word := parts[i][at[0]:at[1]]
			first := i == 0 && at[0] == 0
			if flag := flagForField(cmd, word); flag != "" && (first || strings.ContainsAny(word, "_.[")) && !partOfWord(parts[i], at) {
				between := parts[i][end:at[0]]
				if !strings.HasSuffix(between, flag+", ") { // Do not name the same flag twice in a row.
					between += flag
				} else {
					between = strings.TrimSuffix(between, ", ")
				}
				out.WriteString(between)
				end = at[1]
			}
		}
		parts[i] = out.String() + parts[i][end:]
	}
	return strings.Join(parts, `"`)
}

// partOfWord reports whether a match is part of a longer word, such as a flag or a path.
func partOfWord(text string, at []int) bool {
	const joins = "-/_@"
	return (at[0] > 0 && strings.ContainsRune(joins, rune(text[at[0]-1]))) || (at[1] < len(text) && strings.ContainsRune(joins, rune(text[at[1]])))
}

// flagForField returns the flag or argument of cmd that sets an API field, or "" if there is none.
func flagForField(cmd *cobra.Command, field string) string {
	field = fieldIndex.ReplaceAllString(field, "")
	for _, holder := range fieldPrefixes {
		field = strings.TrimPrefix(field, holder)
	}
	for _, callback := range []string{"on_success", "on_death", "on_complete"} {
		if rest, ok := strings.CutPrefix(field, callback+"."); ok && cmd.Flags().Lookup(fieldFlags[callback][0]) != nil {
			return "--" + fieldFlags[callback][0] + ": " + rest
		}
	}
	found := ""
	for _, name := range flagsOf(field) {
		flag := cmd.Flags().Lookup(name)
		switch {
		case flag != nil && flag.Changed:
			return "--" + name
		case found != "":
		case flag != nil:
			found = "--" + name
		case strings.ToUpper(name) == name && slices.Contains(strings.FieldsFunc(cmd.Use, func(r rune) bool { return r < 'A' || r > 'Z' }), name):
			found = name
		}
	}
	return found
}

// flagsOf returns the candidates for a field. By default, a field of a task or of queue settings
// has the flag of the same name, with hyphens and without the suffix "_seconds".
func flagsOf(field string) []string {
	first, _, _ := strings.Cut(field, ".")
	if fieldFlags[field] != nil || view.Field(first, &rowlockv1.NewTask{}, &rowlockv1.QueueSettings{}) == nil {
		return fieldFlags[field]
	}
	return []string{strings.NewReplacer("_seconds", "", "_", "-", ".", "-").Replace(field)}
}
