package clusterfile

import (
	"bytes"
	"cmp"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"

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

// Schedule is a schedule that was read from a schedule file.
type Schedule struct {
	*rowlockv1.PutScheduleRequest
	At Position

	// Abridged is set if the schedule is an API response without payloads, which may have come from a
	// list. Listed is set if it certainly came from a list.
	Abridged, Listed bool
	// MorePages is set if it came from a list response that has a next page.
	MorePages bool
	// StatesPaused is set if it has the field paused, whatever its value.
	StatesPaused bool
	// ImportPrefix is set if 'schedule import' converted it.
	ImportPrefix *string
}

var (
	errEmpty      = errors.New("the file is empty")
	errNoTemplate = errors.New("one of task, workflow or batch is required")
)

// ReadSchedules reads a schedule file: an array, or objects one after another. An object is a schedule
// or a response of the API. text must be UTF-8. The warning, if any, names the values in payloads
// that may not be what their author meant.
func ReadSchedules(path string, text []byte) (schedules []Schedule, warning string, err error) {
	if len(bytes.TrimSpace(text)) == 0 {
		return nil, "", errEmpty
	}
	var words booleanWords
	values := func(text []byte, visit visitor) error { return yamlValues(text, &words, visit) }
	if jsonStart.Match(text) {
		values = jsonValues
	}
	schedules, err = collect(path, text, values)
	if err == nil {
		return schedules, words.warning(), nil
	}
	if format := cronfile.Detect(text[:min(len(text), detectedBytes)]); format != "" && !scheduleKey.Match(text) {
		return nil, "", fmt.Errorf("this looks like a %s; convert it: rowlock schedule import %s > schedules.json", format, advice.ShellWord(path))
	}
	return nil, "", explainSyntax(text, err)
}

// explainSyntax adds to a syntax error why the text was read as JSON. It returns any other error,
// including nil, unchanged.
func explainSyntax(text []byte, err error) error {
	if _, syntax := errors.AsType[*input.JSONError](err); syntax && jsonStart.Match(text) {
		return fmt.Errorf("%w (a file that starts with [ or { is read as JSON; start YAML with a line of ---)", err)
	}
	return err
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
func collect(path string, text []byte, values func([]byte, visitor) error) (entries []Schedule, err error) {
	lines := map[string]int{}
	err = values(text, func(line int, value []byte) error {
		found, err := readValue(value, 0)
		if err != nil {
			return listKnownFields(err)
		}
		for i, e := range found {
			found[i].At = Position{path, line}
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
func readValue(text []byte, nesting int) (entries []Schedule, err error) {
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
		return []Schedule{e}, err
	}
	if _, err := fields.Object(text, "schedules", "next_cursor", "nextCursor", "lag"); err != nil {
		return nil, err
	}
	morePages := given(object["next_cursor"]) || given(object["nextCursor"])
	err = fields.Elements(object["schedules"], func(_ int, element []byte) error {
		found, err := readValue(element, nesting+1)
		for _, e := range found {
			e.Listed = e.Abridged
			e.MorePages = morePages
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
	if !bytes.HasPrefix(value, []byte(`"`)) || json.Unmarshal(value, &text) != nil {
		return false
	}
	decoded, err := base64.StdEncoding.DecodeString(text)
	return err == nil && json.Valid(decoded) && strings.ContainsRune("{[", rune(decoded[0]))
}

// checkPayloadKeys refuses a payload that looks as if it was copied from a response of the API.
func checkPayloadKeys(tasks []rawTask) error {
	if slices.ContainsFunc(tasks, func(t rawTask) bool { return encodedJSON(t.Payload) }) {
		return errors.New(`"payload" looks like base64: name it "payload_base64" to decode it, or "payload_json" to keep the string`)
	}
	return nil
}

func readSchedule(text []byte, object map[string][]byte) (e Schedule, err error) {
	if given(object["redacted"]) {
		return e, errors.New("it is redacted and lacks its payloads: get it with a token that has the reader role")
	}
	object = maps.Clone(object)
	if prefix := object["import_prefix"]; prefix != nil && json.Unmarshal(prefix, &e.ImportPrefix) != nil {
		return e, errors.New("import_prefix: want a string")
	}
	for _, name := range []string{"import_prefix", "redacted", "etag", "declared"} {
		delete(object, name)
	}
	e.StatesPaused = object["paused"] != nil
	tasks := rawTasks(text)
	made := &rowlockv1.PutScheduleRequest{}
	if fromAPI(object, tasks) {
		e.Abridged = !given(object["next_times"]) && !given(object["nextTimes"])
		e.Listed = given(object["next_at"]) || given(object["nextAt"])
	} else if err := cmp.Or(checkPayloadKeys(tasks), cutTasks(object, made)); err != nil {
		return e, err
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
	case len(Templates(made)) == 0:
		return e, errNoTemplate
	case made.GetSpec() != nil:
		made.Spec.Expression = normalizeIntervals(made.GetSpec().GetExpression())
	}
	e.PutScheduleRequest = made
	e.Abridged = e.Abridged && !slices.ContainsFunc(Templates(made), HasPayload)
	return e, nil
}

// cutTasks parses the task, workflow or batch of object into the request, and deletes it from object.
func cutTasks(object map[string][]byte, to *rowlockv1.PutScheduleRequest) error {
	for _, name := range []string{"task", "workflow", "batch"} {
		if text := object[name]; text != nil && string(text) != "null" {
			if err := readTemplate(to, name, text); err != nil {
				return err
			}
		}
		delete(object, name)
	}
	return nil
}

// readTemplate parses the field task, workflow or batch into the request. It accepts the same formats
// as the commands that read task, workflow and batch files.
func readTemplate(to *rowlockv1.PutScheduleRequest, name string, text []byte) (err error) {
	switch name {
	case "task":
		to.Task, err = taskfile.Parse(text)
	case "batch":
		to.Batch, err = taskfile.ParseBatch(text)
	default:
		var graph *rowlockv1.EnqueueGraphRequest
		graph, err = taskfile.ParseGraph(text)
		to.Workflow = &rowlockv1.ScheduledWorkflow{Name: graph.GetName(), Tasks: graph.GetTasks()}
	}
	if inLine, ok := errors.AsType[*input.LineError](err); ok {
		err = inLine.Err // the line counts from the start of text, not of the file
	}
	if err != nil {
		return fmt.Errorf("%s: %w", name, err)
	}
	return nil
}
