package render

import (
	"cmp"
	"encoding/json"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/rowlock/rowlock/internal/base/protocol"
	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

// This file formats the journal of a task: the record of the steps, sleeps, signals and child tasks
// of its handler, from which a later attempt resumes. The type Step is an entry of any kind.
//
// JSON and YAML show the entries as they are recorded. A table differs in two cases, to match the
// handler's code. The wait between two attempts of a step is recorded as a sleep, but shown as a
// backoff (delayedStep). A race, which waits for the first of several operations, is recorded as
// cancelled if a step wins it, but shown as done (withStepWinners).

// Journal is a task's journal, or its first page.
type Journal struct {
	Entries []Step `json:"entries,omitempty"`
	Total   uint32 `json:"total"`
	More    bool   `json:"more,omitempty"`

	Iterations     map[string]uint32 `json:"iterations,omitempty"`
	MessageDigests []Digest          `json:"message_digests,omitempty"`
}

// Step is an entry of a journal. Its fields are documented at rowlockv1.JournalEntry.
type Step struct {
	Number       uint32          `json:"number"`
	Position     uint32          `json:"position,omitempty"`
	Kind         string          `json:"kind"`
	Name         string          `json:"name"`
	State        string          `json:"state"`
	Value        json.RawMessage `json:"value,omitempty"`
	ValueBase64  Base64          `json:"value_base64,omitempty"`
	ValueBytes   uint32          `json:"value_bytes,omitempty"`
	ValueOmitted bool            `json:"value_omitted,omitempty"`
	ValueTypes   []byte          `json:"value_types_base64,omitempty"`
	Error        string          `json:"error,omitempty"`
	StartedAt    *time.Time      `json:"started_at,omitempty"`
	FinishedAt   *time.Time      `json:"finished_at,omitempty"`
	Deadline     *time.Time      `json:"deadline,omitempty"`
	ChildID      string          `json:"child_id,omitempty"`
	Revision     uint64          `json:"revision,omitempty"`
	Awaited      bool            `json:"awaited,omitempty"`

	ErrorDetail   []byte   `json:"error_detail_base64,omitempty"`
	Provisional   bool     `json:"provisional,omitempty"`
	ByOperator    bool     `json:"by_operator,omitempty"`
	Reopened      bool     `json:"reopened,omitempty"`
	Confirmed     bool     `json:"confirmed,omitempty"`
	Interrupted   bool     `json:"interrupted,omitempty"`
	Mailbox       string   `json:"mailbox,omitempty"`
	MessageDigest uint64   `json:"message_digest,omitempty,string"`
	Starts        bool     `json:"starts,omitempty"`
	Candidates    []uint32 `json:"candidates,omitempty"`
	Keep          bool     `json:"keep,omitempty"`
	Run           bool     `json:"run,omitempty"`
	Attempt       uint32   `json:"attempt,omitempty"`
	Backoff       *bool    `json:"backoff,omitempty"`
	Supplied      bool     `json:"supplied,omitempty"`
	SaveNumber    uint64   `json:"save_number,omitempty"`
}

// NewSteps converts the entries of a journal.
func NewSteps(j *rowlockv1.Journal) []Step { return all[Step](j.GetEntries()) }

// NewStep converts one entry.
func NewStep(e *rowlockv1.JournalEntry) Step { return one[Step](e) }

// Table adds the details of a checkpoint to table.
func (s Step) Table(table *Table, now time.Time) {
	table.Pair(s.Kind, s.Name)
	table.Pair("number", fmt.Sprint(s.Number))
	table.Pair("saved", Clock(s.FinishedAt, now))
	table.Pair("value", s.valueText(payloadShown))
	table.Pair("omitted", WhyOmitted(s))
}

// WhyOmitted explains the omitted values of entries. It returns "" if there are none.
func WhyOmitted(entries ...Step) string {
	if !slices.ContainsFunc(entries, func(s Step) bool { return s.ValueOmitted }) {
		return ""
	}
	return "a finished task keeps large values only with 'queue set --keep-step-values', up to 1 MiB in total; viewers see no values"
}

// valueText returns up to limit characters of the entry's value, or says that it was omitted.
func (s Step) valueText(limit int) string {
	if s.ValueOmitted {
		return "(" + Count(s.ValueBytes, "byte") + ", omitted)"
	}
	return Bytes(append(s.Value, s.ValueBase64...)).text(limit)
}

// Digest is a 64-bit number in decimal. It is a string because JSON tools round large numbers.
type Digest string

func newDigest(n uint64) Digest { return Digest(strconv.FormatUint(n, 10)) }

// number converts a digest that check has accepted.
func (d Digest) number() uint64 {
	n, _ := strconv.ParseUint(string(d), 10, 64)
	return n
}

// check returns an error that names the first invalid field of an exported journal, which may be nil.
func (j *Journal) check() error {
	if j == nil {
		return nil
	}
	for i, text := range j.MessageDigests {
		if _, err := strconv.ParseUint(string(text), 10, 64); err != nil {
			return fmt.Errorf("journal.message_digests[%d] %q: want a decimal number", i, text)
		}
	}

	for i, entry := range j.Entries {
		field := fmt.Sprintf("journal.entries[%d].", i)
		switch err := atMostOne(field+"value", entry.Value, entry.ValueBase64); {
		case err != nil:
			return err
		case rowlockv1.JournalEntry_Kind_value[entry.Kind] == 0:
			return fmt.Errorf(
				"%skind %q: want step, checkpoint, sleep, signal, child, race or message",
				field, entry.Kind)
		case rowlockv1.JournalEntry_State_value[entry.State] == 0:
			return fmt.Errorf("%sstate %q: want pending, done, failed, timed_out or cancelled",
				field, entry.State)
		}
	}
	return nil
}

// Steps returns a function that adds a row for each journal entry.
func Steps(now time.Time) func(*Table, []Step) {
	return func(table *Table, page []Step) {
		table.Head("number", "kind", "name", "state", "age", "took", "detail")
		retrying := retryingSteps(page)
		for _, entry := range withStepWinners(page) {
			took := "-"
			if entry.StartedAt != nil && entry.FinishedAt != nil {
				took = Span(entry.FinishedAt.Sub(*entry.StartedAt))
			}
			table.Row(entry.Number, entry.displayKind(), entry.Name, entry.displayState(retrying),
				age(entry.StartedAt, now), took, entry.detail(now))
		}
	}
}

// delayedStep reports whether the entry is the backoff between two attempts of a step, and returns
// that step's name. A backoff is a sleep that is named after the step, with protocol.RetrySuffix.
// The Backoff field tells it from a handler's own sleep with such a name. Without that field, the
// name alone decides.
func (s Step) delayedStep() (name string, ok bool) {
	name, ok = strings.CutSuffix(s.Name, protocol.RetrySuffix)
	isSleep := s.Kind == rowlockv1.JournalEntry_sleep.String()
	return name, ok && isSleep && (s.Backoff == nil || *s.Backoff)
}

// displayKind returns the entry's kind for a table: the recorded kind, or "backoff" for a step's
// backoff.
func (s Step) displayKind() string {
	if _, ok := s.delayedStep(); ok {
		return "backoff"
	}
	return s.Kind
}

// retryingSteps returns the names of the steps that are waiting out a backoff before their next
// attempt.
func retryingSteps(entries []Step) map[string]bool {
	names := map[string]bool{}
	for _, entry := range entries {
		name, ok := entry.delayedStep()
		if ok && entry.State == rowlockv1.JournalEntry_pending.String() {
			names[name] = true
		}
	}
	return names
}

// withStepWinners returns a copy of entries in which a race that a step has won is done.
//
// The server decides a race, but steps run in the worker, so a race entry lists only the candidates
// that are not steps. If a step finishes first, the worker cancels the race entry, and records the
// winner in a step entry with the race's name. The copy of the race takes its outcome from that
// entry:
//
//	kind  name   state      value
//	race  quote  cancelled                                   shown as done, with the value below
//	step  quote  done       {"kind": "step", "name": "ask"}
func withStepWinners(entries []Step) []Step {
	step := rowlockv1.JournalEntry_step.String()
	records := map[string]Step{}
	for _, entry := range entries {
		winnerKind, _ := entry.winner()
		if entry.Kind == step && winnerKind == step {
			records[entry.Name] = entry
		}
	}

	out := slices.Clone(entries)
	for i := range out {
		race := &out[i]
		record, ok := records[race.Name]
		if ok && race.Kind == rowlockv1.JournalEntry_race.String() {
			race.State = record.State
			race.Value = record.Value
			race.FinishedAt = record.FinishedAt
			race.Candidates = nil
		}
	}
	return out
}

// displayState returns the entry's state for a table. For a failure, it adds whether a retry can
// undo it. retrying is the result of retryingSteps.
func (s Step) displayState(retrying map[string]bool) string {
	failed := s.State == rowlockv1.JournalEntry_failed.String() ||
		s.State == rowlockv1.JournalEntry_timed_out.String()
	switch {
	case s.Awaited:
		return "awaited"
	case s.Interrupted:
		return "interrupted"
	case s.Supplied:
		return s.State + " (by an operator)"
	case s.Kind == rowlockv1.JournalEntry_message.String():
		return "unreceived"
	case !failed:
		return s.State
	case s.Kind == rowlockv1.JournalEntry_step.String() && retrying[s.Name]:
		return s.State + " (retrying)"
	case s.Attempt != 0: // its backoff has ended, so the step runs when the handler reaches it
		return s.State + " (has attempts left)"
	case s.Reopened:
		return s.State + " (reopened)"
	case s.Provisional:
		return s.State + " (a retry may repeat it)"
	case s.Confirmed:
		return s.State + " (a retry keeps this failure)"
	}
	return s.State
}

// valueShown is the maximum number of characters of a value in a table.
const valueShown = 80

// detail describes the entry's child or mailbox, if any, and its error, deadline or value.
func (s Step) detail(now time.Time) string {
	text := cmp.Or(s.Error, s.valueText(valueShown))
	if s.State == rowlockv1.JournalEntry_pending.String() && s.Deadline != nil {
		text = "until " + Clock(s.Deadline, now)
	}

	switch {
	case s.Kind == rowlockv1.JournalEntry_race.String():
		text = s.raceText()
	case s.Attempt != 0:
		text = fmt.Sprintf("attempt %d failed: %s", s.Attempt, text)
	case s.ChildID != "":
		text = "task " + s.ChildID + " " + text
	case s.Mailbox != "":
		text = "mailbox " + s.Mailbox + " " + text
	}
	return strings.TrimSpace(text)
}

// raceText describes the candidates of a race, and its winner.
func (s Step) raceText() string {
	var parts []string
	kind, name := s.winner()
	if kind != "" {
		parts = append(parts, fmt.Sprintf("won by %s %q", kind, name))
	}
	listsOnlyWinner := kind != "" && len(s.Candidates) == 1
	if len(s.Candidates) > 0 && !listsOnlyWinner {
		parts = append(parts, "among entries "+Abridged(s.Candidates))
	}
	return strings.Join(parts, " ")
}

// winner returns the entry that the value names as the winner of a race, or empty strings.
func (s Step) winner() (kind, name string) {
	var winner struct{ Kind, Name string }
	if err := json.Unmarshal(s.Value, &winner); err != nil {
		return "", ""
	}
	return winner.Kind, winner.Name
}

// Abridged joins the first items of a list, and counts the others.
func Abridged[T any](items []T) string {
	const shown = 5
	var parts []string
	for _, item := range items[:min(len(items), shown)] {
		parts = append(parts, fmt.Sprint(item))
	}

	if len(items) > shown {
		return fmt.Sprintf("%s and %d more", strings.Join(parts, ", "), len(items)-shown)
	}
	return strings.Join(parts, ", ")
}

// stepsShown is the maximum number of journal entries in a task's table.
const stepsShown = 20

// addEntries adds the latest entries to the table of a task, or the earliest if only the first page
// is known.
func (j *Journal) addEntries(table *Table, id string, now time.Time) {
	if j == nil {
		return
	}

	entries := withStepWinners(j.Entries)
	shown := entries[:min(len(entries), stepsShown)]
	if !j.More {
		shown = entries[len(entries)-len(shown):]
	}

	retrying := retryingSteps(j.Entries)
	for _, entry := range shown {
		text := fmt.Sprintf("%s, %s: %s",
			entry.Name, entry.displayState(retrying), entry.detail(now))
		table.Pair(entry.displayKind(), strings.TrimSuffix(text, ": "))
	}
	table.Pair("omitted", WhyOmitted(shown...))
	if int(j.Total) > len(shown) {
		table.Pair("steps", fmt.Sprintf("%d in total: see 'rowlock task steps %s'", j.Total, id))
	}
}
