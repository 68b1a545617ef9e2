package task_test

import (
	"maps"
	"reflect"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"github.com/rowlock/rowlock/task"
)

// fieldCoverage says, for the path of each exported field, whether any value has set it.
type fieldCoverage map[string]bool

// notOptions are the types in a NewTask that hold recorded work. Each counts as one field.
var notOptions = []reflect.Type{reflect.TypeFor[task.JournalEntry](), reflect.TypeFor[task.Inheritance](), reflect.TypeFor[task.ParentOutcome]()}

func (c fieldCoverage) add(path string, v reflect.Value) {
	c[path] = c[path] || !v.IsZero()
	switch {
	case v.Kind() == reflect.Pointer && !v.IsNil():
		c.add(path, v.Elem())
	case v.Kind() == reflect.Slice:
		for i := range v.Len() {
			c.add(path, v.Index(i))
		}
	case v.Kind() == reflect.Struct && !slices.Contains(notOptions, v.Type()):
		for i := range v.NumField() {
			if field := v.Type().Field(i); field.IsExported() {
				c.add(path+"."+field.Name, v.Field(i))
			}
		}
	}
}

// addCommand records a command that m has applied. A setting counts only if the model has stored it.
func (c fieldCoverage) addCommand(m *model, command task.Command) {
	switch command := command.(type) {
	case *task.Enqueue:
		c.add("NewTask", reflect.ValueOf(command.Tasks))
	case *task.EnqueueGraph:
		c.add("NewTask", reflect.ValueOf(command.Tasks))
	case *task.SetQueue:
		c.add("QueueSettings", reflect.ValueOf(m.ensureQueue(command.Queue).Settings))
	}
}

// TestModelGeneratesEveryOption fails for a task option or queue setting that the random commands never use.
func TestModelGeneratesEveryOption(t *testing.T) {
	coverage := fieldCoverage{"NewTask": false, "QueueSettings": false}
	history := rapid.Custom(func(t *rapid.T) *model {
		m := newModel()
		header := task.Header{Time: start}
		m.apply(1, header, []task.Command{ // some options refer to a completed task
			&task.RaiseFeatureLevel{Level: task.SupportedLevel},
			&task.OpenSession{Queues: []task.QueueWeight{{Queue: "q", Weight: 1}}},
			&task.Enqueue{Tasks: []task.NewTask{{Queue: "q"}}},
			&task.Enqueue{Tasks: []task.NewTask{{Queue: "q", DependsOn: []task.ID{1}}}},
			&task.Lease{Session: 1, Max: 1},
			&task.Finish{Outcomes: []task.Outcome{{ID: 1, Token: 1}}},
			&task.Tick{},
			&task.PutSchedule{Name: "hourly", Template: task.NewTask{Queue: "q"}},
			&task.TriggerSchedule{Name: "hourly"},
			&task.Lease{Session: 1, Max: 2},
			&task.Finish{Outcomes: []task.Outcome{{ID: 2, Token: 2}, {ID: 4, Token: 3}}},
		})
		for range 20 {
			command := random{t, m}.command(false)
			m.apply(1, header, []task.Command{command})
			coverage.addCommand(m, command)
		}
		return m
	})
	for seed := range 1000 {
		history.Example(seed)
	}
	for _, path := range slices.Sorted(maps.Keys(coverage)) {
		if !coverage[path] {
			t.Errorf("%s is never generated: model it, and draw it in random.command", path)
		}
	}
}
