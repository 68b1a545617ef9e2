package clienttest

import (
	"fmt"
	"math"
	"reflect"
	"strings"
	"time"

	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/internal/base/jsonvalue"
	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

// Task is an enqueued task with its decoded arguments.
type Task[A client.Args] struct {
	*client.TaskInfo
	Args A
}

// Enqueued returns, in order, the enqueued tasks of A's kind that have all the given options.
// Cancelled tasks are excluded.
func Enqueued[A client.Args](tb TB, m *Memory, options ...client.Option) []Task[A] {
	tb.Helper()
	kind := kindOf[A]()
	want := &rowlockv1.NewTask{}
	for _, o := range options {
		o(want)
	}
	var found []Task[A]
	for _, t := range m.Tasks() {
		if t.Kind != kind || t.State == client.Cancelled || !has(m.store.request(t.ID), want) {
			continue
		}
		one := Task[A]{TaskInfo: t}
		if err := jsonvalue.Unmarshal(t.Payload, &one.Args); err != nil {
			tb.Fatalf("clienttest: the payload of task %s, a %s: %v", t.ID, kind, err)
		}
		found = append(found, one)
	}
	return found
}

// RequireEnqueued returns the enqueued task of A's kind that has all the given options. It fails
// the test unless there is exactly one.
func RequireEnqueued[A client.Args](tb TB, m *Memory, options ...client.Option) Task[A] {
	tb.Helper()
	found := Enqueued[A](tb, m, options...)
	if len(found) != 1 {
		tb.Fatalf("%d tasks of kind %s were enqueued%s, want one%s", len(found), kindOf[A](), withOptions(options), m.summary())
		return Task[A]{} // reached only if Fatalf returns
	}
	return found[0]
}

// RequireNoneEnqueued fails the test if a task of A's kind with all the given options was enqueued.
func RequireNoneEnqueued[A client.Args](tb TB, m *Memory, options ...client.Option) {
	tb.Helper()
	if found := Enqueued[A](tb, m, options...); len(found) > 0 {
		tb.Fatalf("%d tasks of kind %s were enqueued%s, want none%s", len(found), kindOf[A](), withOptions(options), m.summary())
	}
}

func withOptions(options []client.Option) string {
	if len(options) == 0 {
		return ""
	}
	return " with these options"
}

// summary lists the enqueued tasks for a failure message.
func (m *Memory) summary() string {
	tasks := m.Tasks()
	if len(tasks) == 0 {
		return "; nothing was enqueued"
	}
	var text strings.Builder
	text.WriteString("; enqueued tasks:")
	for _, t := range tasks {
		fmt.Fprintf(&text, "\n  %s in %s, %s: %s", t.Kind, t.Queue, t.State, t.Payload)
	}
	return text.String()
}

// kindOf returns the kind of A. If A is a pointer type, it calls Kind on a new value instead of nil.
func kindOf[A client.Args]() string {
	var a A
	if t := reflect.TypeFor[A](); t.Kind() == reflect.Pointer {
		if made, ok := reflect.New(t.Elem()).Interface().(A); ok {
			a = made
		}
	}
	return a.Kind()
}

// has reports whether task has every field that is set in want. For maps such as labels, only the
// keys in want are compared.
func has(task, want *rowlockv1.NewTask) bool {
	same := true
	want.ProtoReflect().Range(func(f protoreflect.FieldDescriptor, v protoreflect.Value) bool {
		there := task.ProtoReflect().Get(f)
		if f.IsMap() {
			v.Map().Range(func(k protoreflect.MapKey, v protoreflect.Value) bool {
				same = there.Map().Has(k) && there.Map().Get(k).Equal(v)
				return same
			})
			return same
		}
		same = task.ProtoReflect().Has(f) && there.Equal(v)
		return same
	})
	return same
}

func duration(seconds float64) time.Duration {
	return time.Duration(min(seconds*float64(time.Second), math.MaxInt64/2))
}
