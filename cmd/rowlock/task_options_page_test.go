package main

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

// optionNames relates the names of the task options. A row has the guide, the flag, and the names in Go, Python, TypeScript and the API. A
// name can be followed by a dot and one of its fields. If there is no flag, the rest of the row is the option's meaning.
const optionNames = `
producers -                        Queue                 queue                    queue                 queue  the queue, which is created with its first task
delays    delay                    Delay                 delay                    delay                 delay_seconds
delays    at                       RunAt                 run_at                   runAt                 run_at
delays    ttl                      TTL                   ttl                      ttl                   ttl_seconds
priority  priority                 Priority              priority                 priority              priority
retries   max-attempts             MaxAttempts           max_attempts             maxAttempts           max_attempts
retries   retry-delays             Backoff.Delays        backoff.delays           backoff.delays        backoff.delays_seconds
retries   backoff-initial          Backoff.Initial       backoff.initial          backoff.initial       backoff.initial_seconds
retries   backoff-maximum          Backoff.Maximum       backoff.maximum          backoff.maximum       backoff.maximum_seconds
retries   backoff-multiplier       Backoff.Multiplier    backoff.multiplier       backoff.multiplier    backoff.multiplier
unreliable-services give-up-after  GiveUpAfter           give_up_after            giveUpAfter           give_up_after_seconds
unreliable-services cost           Cost                  cost                     cost                  cost
timeouts  timeout                  Timeout               timeout                  timeout               timeout_seconds
deploys   max-worker-deaths        MaxWorkerDeaths       max_worker_deaths        maxWorkerDeaths       max_worker_deaths
dead-letters on-failure            OnFinalFailure        on_failure               onFailure             on_failure.kind
dead-letters on-failure-queue      OnFinalFailure        on_failure.queue         onFailure.queue       on_failure.queue
unique    unique-key               Unique                unique                   unique                unique_key
unique    unique-mode              UniqueMode            unique_mode              uniqueMode            unique_mode
unique    unique-window            UniqueFor             unique_for               uniqueFor             unique_window_seconds
debounce  debounce-max             Debounce              debounce_limit           debounce.limit        debounce_max_seconds
order     singleton-key            Singleton             singleton                singleton             singleton_key
order     ordered                  Ordered               ordered                  ordered               ordered
sharing   fair-key                 FairKey               fair_key                 fairKey               fair_key
sharing   require                  Require               require                  require               require
sharing   sticky-key               Sticky                sticky                   sticky                sticky_key
workflows depends-on               DependsOn             depends_on               dependsOn             depends_on
workflows depends-on-failure       DependsOnFailure      depends_on_failure       dependsOnFailure      dependencies
workflows depends-on-end           DependsOnEnd          depends_on_end           dependsOnEnd          dependencies
workflows cancel-on-parent-failure CancelOnParentFailure cancel_on_parent_failure cancelOnParentFailure on_parent_failure
workflows -                        After                 after                    after                 dependencies  in a graph, names of tasks that must complete first
workflows -                        AfterFailure          after_failure            afterFailure          dependencies  in a graph, names of tasks that must fail first
workflows -                        AfterEnd              after_end                afterEnd              dependencies  in a graph, names of tasks that must finish first
batches   batch                    InBatch               in_batch                 inBatch               batch_id
filters   label                    Label,Labels          labels                   labels                labels
tracing   trace-context            TraceContext          trace_context            traceContext          trace_context
`

const optionsIntroduction = `<!-- This page is generated from the flags, and checked against the SDKs and the API: make generate. -->

# Task options

Pass these options when you [enqueue a task](../guides/producers.md). In Go, they are functions of package client. A name after a dot is a field of
the option's value. A [queue's settings](../guides/queues.md) provide the defaults.
`

// TestTaskOptionsPage checks that docs/reference/task-options.md has exactly the options that each SDK and the API declare, and that
// they are inherited as it says.
func TestTaskOptionsPage(t *testing.T) {
	flags := findCommand(t, rootCommand(testProgram()), "enqueue").Flags()
	languages := []string{"Go", "Python", "TypeScript", "HTTP"}
	notOptions := []string{"kind", "payload", "payload_json", "ref", "added_by", "former_kinds"}
	listed := map[string][]string{"HTTP": notOptions}
	page, guide := optionsIntroduction, ""
	for line := range strings.Lines(strings.TrimSpace(optionNames)) {
		row := strings.Fields(line)
		if row[0] != guide {
			guide = row[0]
			title := declaredNames(t, "docs/guides/"+guide+".md", "", `^# (.+)`)[0]
			page += fmt.Sprintf("\n**[%s](../guides/%s.md)**\n\n| Meaning | Names |\n|---|---|\n", title, guide)
		}
		var spellings []string
		for i, language := range languages {
			spellings = append(spellings, language+": `"+strings.ReplaceAll(row[2+i], ",", "`, `")+"`")
			names, _, _ := strings.Cut(row[2+i], ".")
			listed[language] = append(listed[language], strings.Split(names, ",")...)
		}
		meaning := strings.Join(row[6:], " ")
		if row[1] != "-" {
			flag := flags.Lookup(row[1])
			if flag == nil {
				t.Fatalf("enqueue has no flag --%s", row[1])
			}
			spellings, meaning = append(spellings, "Shell: `--"+flag.Name+"`"), meaningOf(flag)
			if defaultText(flag) != "" {
				meaning += " (default: " + defaultText(flag) + ")"
			}
		}
		page += fmt.Sprintf("| %s | %s |\n", meaning, strings.Join(spellings, " <br> "))
	}
	for language, want := range declaredOptions(t) {
		got := slices.Compact(slices.Sorted(slices.Values(listed[language])))
		slices.Sort(want)
		if !slices.Equal(got, want) {
			t.Errorf("%s: optionNames has %v, want %v", language, got, want)
		}
	}
	options := slices.Compact(slices.Sorted(slices.Values(listed["HTTP"][len(notOptions):])))
	checkReferencePage(t, "task-options.md", page+inheritanceSection(t, options))
}

func declaredOptions(t *testing.T) map[string][]string {
	options := map[string][]string{
		"Go":         declaredNames(t, "client/*.go", "", `^func ([A-Z]\w*)\(.*\) Option `),
		"Python":     declaredNames(t, "sdk/python/rowlock/options.py", `class TaskOptions.*?\n\n\n`, `^    (\w+): `),
		"TypeScript": declaredNames(t, "sdk/typescript/src/options.ts", `interface TaskOptions.*?\n}`, `^  (\w+)\?: `),
	}
	fields := new(rowlockv1.NewTask).ProtoReflect().Descriptor().Fields()
	for i := range fields.Len() {
		options["HTTP"] = append(options["HTTP"], string(fields.Get(i).Name()))
	}
	return options
}

// declaredNames returns the first group of each match of name in some files. If within is set, it searches only the match of within.
func declaredNames(t *testing.T, glob, within, name string) (names []string) {
	t.Helper()
	files, _ := filepath.Glob(filepath.Join("..", "..", glob))
	for _, file := range files {
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		if within != "" {
			text = regexp.MustCompile("(?s)" + within).Find(text)
		}
		for _, match := range regexp.MustCompile("(?m)"+name).FindAllSubmatch(text, -1) {
			names = append(names, string(match[1]))
		}
	}
	if len(names) == 0 {
		t.Fatalf("%s has no match for %s", glob, name)
	}
	return names
}
