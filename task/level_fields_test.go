package task_test

import (
	"reflect"
	"strings"
	"testing"

	"github.com/rowlock/rowlock/task"
)

// The fields that the previous release knows. A field that is not listed is new, and must require
// the unreleased level. Add it when MinLevel reaches that level.
const (
	releasedSettings = `MaxAttempts MaxWorkerDeaths Timeout TTL RetentionAge RetentionBytes RetentionTasks
		Backoff.Initial Backoff.Maximum Backoff.Multiplier Backoff.Delays
		MaxRunning KeyMaxRunning FairWeights PriorityAging StickyWait MaxTasks MaxBytes DeadLetterQueue
		Rate.Tasks Rate.Per Rate.Burst KeyRate.Tasks KeyRate.Per KeyRate.Burst
		DeadLetterRetention KeepStepValues Fairness BegunFirst Breaker`

	releasedTaskOptions = `Queue Kind Payload Priority RunAt Delay MaxAttempts MaxWorkerDeaths Timeout TTL
		UniqueKey UniqueMode UniqueWindow FairKey Labels TraceContext DependsOn ParentsDone RetryOf
		Backoff.Initial Backoff.Maximum Backoff.Multiplier Backoff.Delays MaxWait
		SingletonKey StickyKey Require Ref Edges OnParentFailure Ended Batch Ordered
		AddedBy.ID AddedBy.Token Steps SpawnedBy Inherits OnFailure.Kind OnFailure.Queue Failure
		Scoped GiveUpAfter Cost`
)

// servingLevel returns the lowest level at which a serving cluster accepts cmd.
func servingLevel(cmd task.Command) uint32 { return max(task.LevelOf(cmd), task.MinLevel) }

// TestEveryQueueSettingHasAGate checks that no setting can reach a member that cannot decode it.
func TestEveryQueueSettingHasAGate(t *testing.T) {
	forEachField(t, releasedSettings, func(t *testing.T, settings task.QueueSettings, level uint32) {
		set := &task.SetQueue{Queue: "q", Settings: settings}
		same(t, "required level", servingLevel(set), level)

		own := task.LevelOf(set)
		if own <= task.LevelFeatures { // Apply accepts these settings at any level
			return
		}
		d := newDirect(t)
		same(t, "result below its level", d.do(&task.RaiseFeatureLevel{Level: own - 1}, set)[1].Code, task.Invalid)
		same(t, "result at its level", d.do(&task.RaiseFeatureLevel{Level: own}, set)[1].Code, task.OK)
	})
}

// TestEveryTaskOptionHasAGate checks the level of each option in the commands that carry new tasks.
func TestEveryTaskOptionHasAGate(t *testing.T) {
	forEachField(t, releasedTaskOptions, func(t *testing.T, n task.NewTask, level uint32) {
		for _, c := range commandsWith(n) {
			same(t, "level of "+show([]task.Command{c}), servingLevel(c), level)
		}
	})
}

func commandsWith(n task.NewTask) []task.Command {
	tasks := []task.NewTask{n}
	callbacks := [3]*task.NewTask{&n}
	return []task.Command{
		&task.Enqueue{Tasks: tasks},
		&task.EnqueueGraph{Tasks: tasks},
		&task.Audited{Command: &task.Request{Command: &task.Enqueue{Tasks: tasks}}},
		&task.CreateBatch{Callbacks: callbacks},
		&task.PutSchedule{Template: n},
		&task.PutSchedule{Group: &task.TaskGroup{Kind: task.WorkflowGroup, Tasks: tasks}},
		&task.PutSchedule{Group: &task.TaskGroup{Kind: task.BatchGroup, Callbacks: callbacks}},
		&task.ImportTasks{Tasks: []task.ImportedTask{{NewTask: n}}},
		&task.WriteJournal{Writes: []task.JournalWrite{{Kind: task.EntryChild, Child: &n}}},
		&task.Signal{Start: &n},
	}
}

// forEachField runs a subtest for each exported field of T, with a value in which only that field
// is set, and the level that the field must require.
func forEachField[T any](t *testing.T, released string, test func(*testing.T, T, uint32)) {
	levels := map[string]uint32{}
	for name := range strings.FieldsSeq(released) {
		levels[name] = task.MinLevel
	}

	for _, name := range fieldNames(reflect.TypeFor[T](), "") {
		level, ok := levels[name]
		if !ok {
			level = task.SupportedLevel
		}
		delete(levels, name)
		t.Run(name, func(t *testing.T) {
			var value T
			setField(t, reflect.ValueOf(&value).Elem(), name)
			test(t, value, level)
		})
	}
	for name := range levels {
		t.Errorf("the released field %s does not exist", name)
	}
}

// fieldNames returns the exported fields of a struct. A nested struct contributes its own fields,
// such as Rate.Per.
func fieldNames(of reflect.Type, prefix string) (names []string) {
	for field := range of.Fields() {
		switch {
		case !field.IsExported():
		case field.Type.Kind() == reflect.Struct:
			names = append(names, fieldNames(field.Type, prefix+field.Name+".")...)
		default:
			names = append(names, prefix+field.Name)
		}
	}
	return names
}

// setField gives a field the simplest value that is not zero.
func setField(t *testing.T, v reflect.Value, name string) {
	for part := range strings.SplitSeq(name, ".") {
		v = v.FieldByName(part)
	}
	switch {
	case v.CanInt():
		v.SetInt(1)
	case v.CanUint():
		v.SetUint(1)
	case v.Kind() == reflect.Bool:
		v.SetBool(true)
	case v.Kind() == reflect.String:
		v.SetString("a")
	case v.Kind() == reflect.Slice:
		v.Set(reflect.MakeSlice(v.Type(), 1, 1))
	case v.Kind() == reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
	default:
		t.Fatalf("setField lacks a value of the type %s", v.Type())
	}
}
