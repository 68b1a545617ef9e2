package view_test

import (
	"fmt"
	"reflect"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/rowlock/rowlock/internal/base/view"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
)

type (
	backoff struct{ Initial float64 }
	parent  struct{ When string }
	keys    struct{ FairKey string }
	task    struct {
		Name string `json:"id"`
		keys
		State     string
		KeyPrefix string
		Backoff   backoff
		Parents   []parent `json:"parents" api:"dependencies"`
		Waits     []string `json:"depends_on,omitempty"`
		Progress  *struct{ Message string }
		Steps     int  `api:"journal.total"`
		Named     bool `api:"-"`
	}
)

var rules = view.NewRules(view.Complete(func(t *task, _ *pb.Task) { t.Named = t.Name != "" }))

func TestMessageToView(t *testing.T) {
	for _, c := range []struct {
		from *pb.Task
		want task
	}{
		{nil, task{State: "unspecified", Parents: []parent{}}},
		{&pb.Task{State: 99, Progress: &pb.Progress{}}, task{State: "99", Parents: []parent{}, Progress: &struct{ Message string }{}}},
		{
			&pb.Task{
				Id: "a", FairKey: "f", State: pb.Task_running, KeyPrefix: new("k"), Backoff: &pb.Backoff{InitialSeconds: 2},
				Dependencies: []*pb.Dependency{{When: pb.Dependency_any}}, DependsOn: []string{"b"}, Journal: &pb.Journal{Total: 3},
			},
			task{"a", keys{"f"}, "running", "k", backoff{2}, []parent{{"any"}}, []string{"b"}, nil, 3, true},
		},
	} {
		var got task
		if view.Copy(rules, &got, c.from); !reflect.DeepEqual(got, c.want) {
			t.Errorf("%v: got %+v, want %+v", c.from, got, c.want)
		}
	}
}

func TestViewToMessage(t *testing.T) {
	for _, c := range []struct {
		from task
		want *pb.Task
	}{
		{task{State: "unheard of", Steps: 3}, &pb.Task{}},
		{
			task{keys: keys{"f"}, State: "running", KeyPrefix: "k", Backoff: backoff{2}, Parents: []parent{{}}},
			&pb.Task{
				FairKey: "f", State: pb.Task_running, KeyPrefix: new("k"), Backoff: &pb.Backoff{InitialSeconds: 2},
				Dependencies: []*pb.Dependency{{}},
			},
		},
	} {
		got := new(pb.Task)
		if view.Copy(rules, got, c.from); !proto.Equal(got, c.want) {
			t.Errorf("%+v: got %v, want %v", c.from, got, c.want)
		}
	}
}

func TestMistakesInAViewPanic(t *testing.T) {
	for want, f := range map[string]func(){
		"view: rowlockv1.Task has no field Quue":          func() { view.Copy(rules, new(struct{ Quue string }), &pb.Task{}) },
		"view: no rule converts string to bool":           func() { view.Copy(rules, new(struct{ Queue bool }), &pb.Task{}) },
		"view: no rule converts int to string":            func() { view.Options[pb.Task, struct{ Queue int }](rules) },
		"view: struct { Queue string } has no field kind": func() { view.Options[struct{ Queue string }, pb.Task](rules) },
	} {
		func() {
			defer func() {
				if got := fmt.Sprint(recover()); got != want {
					t.Errorf("got %q, want %q", got, want)
				}
			}()
			f()
		}()
	}
}
