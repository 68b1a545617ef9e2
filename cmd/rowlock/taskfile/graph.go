package taskfile

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"

	"github.com/rowlock/rowlock/input"
	"github.com/rowlock/rowlock/input/fields"
	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

// ParseGraph reads a graph: a name, a queue for the tasks that name none, and the tasks with the fields of a line and a ref.
func ParseGraph(text []byte) (*rowlockv1.EnqueueGraphRequest, error) {
	graph, words, err := group(text)
	if err != nil {
		return nil, err
	}
	req := &rowlockv1.EnqueueGraphRequest{Name: words["name"]}
	req.Tasks, err = members(graph["tasks"], words["queue"])
	return req, err
}

// ParseBatch reads a batch with its tasks: a name, a queue for the tasks that name none, the tasks with the fields of a line, and the callbacks.
func ParseBatch(text []byte) (*rowlockv1.ScheduledBatch, error) {
	batch, words, err := group(text, "on_success", "on_death", "on_complete")
	if err != nil {
		return nil, err
	}
	out := &rowlockv1.ScheduledBatch{Name: words["name"]}
	if out.Tasks, err = members(batch["tasks"], words["queue"]); err != nil {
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

// group reads an object with tasks, and the words in it.
func group(text []byte, more ...string) (object map[string][]byte, words map[string]string, err error) {
	if text, err = input.Text(text); err != nil {
		return nil, nil, err
	}
	if object, err = fields.Object(text, append(more, "name", "queue", "tasks")...); err != nil {
		return nil, nil, inFile(err)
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

func members(list []byte, queue string) (tasks []*rowlockv1.NewTask, err error) {
	if list == nil || string(list) == "null" {
		return nil, nil
	}
	return tasks, fields.Elements(list, func(i int, text []byte) error {
		t, err := parse(text, queue)
		if err != nil {
			return fmt.Errorf("tasks[%d]%s: %w", i, named(text), err)
		}
		tasks = append(tasks, t)
		return nil
	})
}

// named is the ref of a task that may be wrong otherwise.
func named(text []byte) string {
	var t struct {
		Ref string `json:"ref"`
	}
	if json.Unmarshal(text, &t) != nil || t.Ref == "" {
		return ""
	}
	return fmt.Sprintf(" (%s)", t.Ref)
}

// maxGraphFile is more than any graph takes that the servers accept.
const maxGraphFile = 8 << 20

// ReadWhole reads a file with a graph or batch; - is stdin.
func ReadWhole(path string, stdin io.Reader) ([]byte, error) {
	source := stdin
	if path != "-" {
		file, err := os.Open(path)
		if err != nil {
			var why *os.PathError
			if errors.As(err, &why) {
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
