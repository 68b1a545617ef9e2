package schedule

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/rowlock/rowlock/cmd/rowlock/cli"
	"github.com/rowlock/rowlock/input"
	"github.com/rowlock/rowlock/input/fields"
	"github.com/rowlock/rowlock/internal/base/advice"
	"github.com/rowlock/rowlock/internal/cronfile"
	"github.com/rowlock/rowlock/internal/taskfile"
	"github.com/rowlock/rowlock/internal/yamlfile"
	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

// maxNesting limits how many API responses may enclose a schedule. Each of them is a pass over the
// text, and the API itself sends one.
const maxNesting = 8

// detectedBytes is how much of an invalid file is searched for signs of another format. The search
// is slower than reading the file.
const detectedBytes = 64 << 10

// entry is a schedule that was read from a file.
type entry struct {
	*rowlockv1.PutScheduleRequest
	// abridged is set if the entry is an API response without payloads, which may have come from a
	// list. listed is set if it certainly came from a list.
	abridged, listed bool
	// morePages is set if the entry came from a list response that has a next page.
	morePages bool
	// importPrefix is set if 'schedule import' converted the entry.
	importPrefix *string
}

// readText reads a file, or stdin for "-", as UTF-8.
func readText(p *cli.Program, path string) ([]byte, error) {
	if path == "-" {
		return yamlfile.Read(p.Stdin)
	}
	file, err := os.Open(path)
	if err != nil {
		return nil, errors.Unwrap(err)
	}
	defer file.Close()
	return yamlfile.Read(file)
}

// readFile reads the schedules of a JSON or YAML file: an array, or objects one after another. An
// object is a schedule or a response of the API. It prints a warning if a payload may not be what
// its author meant.
func readFile(p *cli.Program, path string) ([]entry, error) {
	text, err := readText(p, path)
	if err != nil {
		return nil, err
	}
	var words booleanWords
	entries, err := parseFile(path, text, &words)
	if err == nil && len(words.seen) > 0 {
		fmt.Fprintf(p.Stderr, "Warning: %s: these values in payloads are strings, not booleans: %s. Write true or false, or add quotes.\n",
			path, &words)
	}
	return entries, err
}

func parseFile(path string, text []byte, words *booleanWords) (entries []entry, err error) {
	if len(bytes.TrimSpace(text)) == 0 {
		return nil, errors.New("the file is empty")
	}
	values := func(text []byte, visit visitor) error { return yamlValues(text, words, visit) }
	if jsonStart.Match(text) {
		values = jsonValues
	}
	entries, err = collect(text, values)
	if err == nil {
		return entries, nil
	}
	if format := cronfile.Detect(text[:min(len(text), detectedBytes)]); format != "" && !scheduleKey.Match(text) {
		return nil, fmt.Errorf("this looks like a %s; convert it: rowlock schedule import %s > schedules.json", format, advice.ShellWord(path))
	}
	if _, syntax := errors.AsType[*input.JSONError](err); syntax && jsonStart.Match(text) {
		return nil, fmt.Errorf("%w (a file that starts with [ or { is read as JSON; start YAML with a line of ---)", err)
	}
	return nil, err
}

var (
	// jsonStart matches a text that starts with a bracket or brace. Such a file is never read as
	// YAML, which would accept mistakes in JSON, such as None, as strings.
	jsonStart = regexp.MustCompile(`^\s*[\[{]`)
	// scheduleKey matches a key of a schedule in YAML, whose lines of cron expressions can resemble
	// a crontab.
	scheduleKey = regexp.MustCompile(`(?m)^ +expression:`)
)

// visitor receives a value of a file as JSON, and the line on which it starts.
type visitor = func(line int, value []byte) error

func jsonValues(text []byte, visit visitor) error {
	return taskfile.Values(bytes.NewReader(text), yamlfile.MaxBytes, visit)
}

// collect reads the schedules in the values of a file, and refuses duplicate names.
func collect(text []byte, values func([]byte, visitor) error) (entries []entry, err error) {
	lines := map[string]int{}
	err = values(text, func(line int, value []byte) error {
		found, err := readValue(value, 0)
		if err != nil {
			return listKnownFields(err)
		}
		for _, e := range found {
			if first, seen := lines[e.GetName()]; seen {
				return fmt.Errorf("the name %q is a duplicate of line %d", e.GetName(), first)
			}
			lines[e.GetName()] = line
		}
		entries = append(entries, found...)
		return nil
	})
	return entries, err
}

// members splits a JSON object, and refuses duplicate names.
func members(text []byte) (map[string][]byte, error) {
	var names map[string]json.RawMessage
	_ = json.Unmarshal(text, &names) // fields.Object reports the error
	return fields.Object(text, slices.Collect(maps.Keys(names))...)
}

// readValue reads a schedule, or the response to a get, put or list. nesting is the number of
// responses that enclose it.
func readValue(text []byte, nesting int) (entries []entry, err error) {
	if nesting > maxNesting {
		return nil, fmt.Errorf(`"schedule" and "schedules" are nested too deeply: at most %d levels`, maxNesting)
	}
	object, err := members(text)
	switch {
	case err != nil:
		return nil, err
	case bytes.HasPrefix(object["schedule"], []byte("{")):
		if _, err := fields.Object(text, "schedule", "name", "lag", "replayed", "warnings"); err != nil {
			return nil, err
		}
		return readValue(object["schedule"], nesting+1)
	case object["schedules"] == nil:
		e, err := readSchedule(text, object)
		if name := object["name"]; err != nil && name != nil {
			err = fmt.Errorf("schedule %.140s: %w", name, err)
		}
		return []entry{e}, err
	}
	if _, err := fields.Object(text, "schedules", "next_cursor", "nextCursor", "lag"); err != nil {
		return nil, err
	}
	morePages := given(object["next_cursor"]) || given(object["nextCursor"])
	err = fields.Elements(object["schedules"], func(_ int, element []byte) error {
		found, err := readValue(element, nesting+1)
		for _, e := range found {
			e.listed = e.abridged
			e.morePages = morePages
			entries = append(entries, e)
		}
		return err
	})
	return entries, err
}

// given reports whether a JSON value is present and is not null, false, an empty string or an empty
// array.
func given(value []byte) bool {
	return !slices.Contains([]string{"", "null", `""`, "[]", "false"}, string(bytes.Join(bytes.Fields(value), nil)))
}

// rawTask has the task fields that distinguish the file format from the API's format.
type rawTask struct {
	Payload json.RawMessage `json:"payload"`
	BatchID json.RawMessage `json:"batch_id"`
}

// rawTasks returns the tasks of a schedule. It ignores errors, which are reported when the schedule
// is parsed.
func rawTasks(text []byte) []rawTask {
	var s struct {
		Task            rawTask
		Workflow, Batch struct {
			Tasks      []rawTask
			OnSuccess  rawTask `json:"on_success"`
			OnDeath    rawTask `json:"on_death"`
			OnComplete rawTask `json:"on_complete"`
		}
	}
	_ = json.Unmarshal(text, &s)
	return slices.Concat([]rawTask{s.Task, s.Batch.OnSuccess, s.Batch.OnDeath, s.Batch.OnComplete}, s.Workflow.Tasks, s.Batch.Tasks)
}

// fromAPI reports whether a schedule is in the API's format, in which "payload" is base64, rather
// than the file format, in which it is a JSON value. It recognizes the API's format by the revision
// field, or by the empty batch_id that the HTTP API adds to each task.
func fromAPI(object map[string][]byte, tasks []rawTask) bool {
	if slices.ContainsFunc(tasks, func(t rawTask) bool { return len(t.Payload) > 0 && t.Payload[0] != '"' }) {
		return false
	}
	return object["revision"] != nil || slices.ContainsFunc(tasks, func(t rawTask) bool { return string(t.BatchID) == `""` })
}

// encodedJSON reports whether a JSON value is a string with the base64 of a JSON object or array.
func encodedJSON(value []byte) bool {
	var text string
	if json.Unmarshal(value, &text) != nil {
		return false
	}
	decoded, err := base64.StdEncoding.DecodeString(text)
	return err == nil && json.Valid(decoded) && strings.ContainsRune("{[", rune(decoded[0]))
}

func readSchedule(text []byte, object map[string][]byte) (e entry, err error) {
	if given(object["redacted"]) {
		return e, errors.New("it is redacted and lacks its payloads: get it with a token that has the reader role")
	}
	object = maps.Clone(object)
	if prefix := object["import_prefix"]; prefix != nil && json.Unmarshal(prefix, &e.importPrefix) != nil {
		return e, errors.New("import_prefix: want a string")
	}
	delete(object, "import_prefix")
	delete(object, "redacted")
	tasks := rawTasks(text)
	made := &rowlockv1.PutScheduleRequest{}
	switch {
	case fromAPI(object, tasks):
		e.abridged = !given(object["next_times"]) && !given(object["nextTimes"])
		e.listed = given(object["next_at"]) || given(object["nextAt"])
	case slices.ContainsFunc(tasks, func(t rawTask) bool { return encodedJSON(t.Payload) }):
		return e, errors.New(`"payload" looks like base64: name it "payload_base64" to decode it, or "payload_json" to keep the string`)
	default:
		if err := cutTasks(object, made); err != nil {
			return e, err
		}
	}
	var rest [][]byte
	for _, name := range slices.Sorted(maps.Keys(object)) {
		quoted, _ := json.Marshal(name)
		rest = append(rest, slices.Concat(quoted, []byte(":"), object[name]))
	}
	reader := fields.Reader{Names: map[string]string{"payload_base64": "payload"}}
	if err := reader.Read(fmt.Appendf(nil, "{%s}", bytes.Join(rest, []byte(","))), made); err != nil {
		return e, explainUnknown(err)
	}
	switch {
	case made.GetName() == "":
		return e, errors.New("name is required")
	case len(templates(made)) == 0:
		return e, errors.New("one of task, workflow or batch is required")
	case made.GetSpec() != nil:
		made.Spec.Expression = normalizeIntervals(made.GetSpec().GetExpression())
	}
	e.PutScheduleRequest = made
	e.abridged = e.abridged && !slices.ContainsFunc(templates(made), hasPayload)
	return e, nil
}

// normalizeIntervals rewrites @every durations that only the flags accept, such as 5min.
func normalizeIntervals(expression string) string {
	lines := strings.Split(expression, "\n")
	for i, line := range lines {
		if every, ok := cutInterval(line); ok {
			if _, err := time.ParseDuration(strings.TrimSpace(strings.TrimPrefix(line, "@every"))); err != nil {
				lines[i] = "@every " + every.String()
			}
		}
	}
	return strings.Join(lines, "\n")
}

// cutTasks parses the task, workflow or batch of object into the request, and deletes it from
// object. It accepts the same formats as the commands that read task, workflow and batch files.
func cutTasks(object map[string][]byte, to *rowlockv1.PutScheduleRequest) error {
	for name, read := range map[string]func(text []byte) error{
		"task": func(text []byte) (err error) { to.Task, err = taskfile.Parse(text); return err },
		"workflow": func(text []byte) error {
			graph, err := taskfile.ParseGraph(text)
			to.Workflow = &rowlockv1.ScheduledWorkflow{Name: graph.GetName(), Tasks: graph.GetTasks()}
			return err
		},
		"batch": func(text []byte) (err error) { to.Batch, err = taskfile.ParseBatch(text); return err },
	} {
		if text := object[name]; text != nil && string(text) != "null" {
			if err := read(text); err != nil {
				return fmt.Errorf("%s: %w", name, err)
			}
		}
		delete(object, name)
	}
	return nil
}

func hasPayload(t *rowlockv1.NewTask) bool { return len(t.GetPayload()) > 0 }

// templates returns the tasks of a schedule, including callbacks, in a fixed order.
func templates(s interface {
	GetTask() *rowlockv1.NewTask
	GetWorkflow() *rowlockv1.ScheduledWorkflow
	GetBatch() *rowlockv1.ScheduledBatch
}) []*rowlockv1.NewTask {
	b := s.GetBatch()
	all := []*rowlockv1.NewTask{s.GetTask(), b.GetOnSuccess(), b.GetOnDeath(), b.GetOnComplete()}
	all = slices.Concat(all, s.GetWorkflow().GetTasks(), b.GetTasks())
	return slices.DeleteFunc(all, func(t *rowlockv1.NewTask) bool { return t == nil })
}
