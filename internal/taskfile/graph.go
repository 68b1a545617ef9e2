package taskfile

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"

	"github.com/rowlock/rowlock/input"
	"github.com/rowlock/rowlock/input/fields"
	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

// ParseGraph parses a workflow file. It is a JSON object with a name, a default queue and a list of
// tasks. Each task has the fields of a task file, and a ref.
func ParseGraph(text []byte) (*rowlockv1.EnqueueGraphRequest, error) {
	graph, words, err := parseGroup(text)
	if err != nil {
		return nil, err
	}
	req := &rowlockv1.EnqueueGraphRequest{Name: words["name"]}
	req.Tasks, err = parseTasks(graph["tasks"], words["queue"])
	return req, err
}

// ParseBatch parses a batch file. It is a JSON object with a name, a default queue, a list of tasks
// in the format of a task file, and the callbacks.
func ParseBatch(text []byte) (*rowlockv1.ScheduledBatch, error) {
	batch, words, err := parseGroup(text, "on_success", "on_death", "on_complete")
	if err != nil {
		return nil, err
	}
	out := &rowlockv1.ScheduledBatch{Name: words["name"]}
	if out.Tasks, err = parseTasks(batch["tasks"], words["queue"]); err != nil {
		return nil, err
	}
	for _, c := range []struct {
		field string
		to    **rowlockv1.NewTask
	}{{"on_success", &out.OnSuccess}, {"on_death", &out.OnDeath}, {"on_complete", &out.OnComplete}} {
		if v := batch[c.field]; v != nil && string(v) != "null" {
			if *c.to, err = parse(v, words["queue"]); err != nil {
				return nil, fmt.Errorf("%s: %w", c.field, err)
			}
		}
	}
	return out, nil
}

// parseGroup parses the object of a workflow or batch file, which may also have the fields in more.
// It returns the raw fields, and the decoded name and queue in words.
func parseGroup(text []byte, more ...string) (object map[string][]byte, words map[string]string, err error) {
	if text, err = input.Text(text); err != nil {
		return nil, nil, err
	}
	if object, err = fields.Object(text, append([]string{"name", "queue", "tasks"}, more...)...); err != nil {
		if unknown, ok := errors.AsType[*fields.UnknownError](err); ok && strings.Contains(unknown.Name, "-") {
			unknown.Advice = underscoresAdvice // the other advice is about the fields of a task
		}
		return nil, nil, err
	}
	words = map[string]string{}
	for _, name := range []string{"name", "queue"} {
		if v := object[name]; v != nil && string(v) != "null" {
			if words[name], err = fields.Text(v); err != nil {
				return nil, nil, fmt.Errorf("%s: %w", name, err)
			}
		}
	}
	return object, words, nil
}

func parseTasks(list []byte, queue string) (tasks []*rowlockv1.NewTask, err error) {
	if list == nil || string(list) == "null" {
		return nil, nil
	}
	return tasks, fields.Elements(list, func(i int, text []byte) error {
		t, err := parse(text, queue)
		if err != nil {
			return fmt.Errorf("tasks[%d]%s: %w", i, refSuffix(text), err)
		}
		tasks = append(tasks, t)
		return nil
	})
}

// refSuffix returns a task's ref in parentheses for an error message, or "" if it has none. The
// task need not be valid.
func refSuffix(text []byte) string {
	var t struct {
		Ref string `json:"ref"`
	}
	if json.Unmarshal(text, &t) != nil || t.Ref == "" {
		return ""
	}
	return fmt.Sprintf(" (%s)", t.Ref)
}

// maxGraphFile is the size limit of a workflow or batch file. It is larger than any graph that the
// servers accept.
const maxGraphFile = 8 << 20

// ReadWhole reads a workflow or batch file, or stdin for "-".
func ReadWhole(path string, stdin io.Reader) ([]byte, error) {
	source := stdin
	if path != "-" {
		file, err := os.Open(path)
		if err != nil {
			if why, ok := errors.AsType[*os.PathError](err); ok {
				return nil, why.Err
			}
			return nil, err
		}
		defer file.Close()
		source = file
	}
	text, err := io.ReadAll(io.LimitReader(source, maxGraphFile+1))
	if err == nil && len(text) > maxGraphFile {
		err = fmt.Errorf("more than %d bytes: the limit is 1000 tasks and 1 MiB of payloads", maxGraphFile)
	}
	return text, err
}
