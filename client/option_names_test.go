package client

import (
	"errors"
	"go/ast"
	"go/parser"
	"go/token"
	"strings"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/proto"

	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

// TestErrorsUseGoOptionNames checks that every settable API field has a Go name, and that error messages use it.
func TestErrorsUseGoOptionNames(t *testing.T) {
	declared := declaredNames(t)
	for holder, message := range map[string]proto.Message{
		"": (*rowlockv1.NewTask)(nil), "backoff.": (*rowlockv1.Backoff)(nil), "settings.": (*rowlockv1.QueueSettings)(nil),
		"settings.key_rate.": (*rowlockv1.Rate)(nil), "spec.": (*rowlockv1.ScheduleSpec)(nil), "misfire.": (*rowlockv1.Misfire)(nil),
	} {
		fields := message.ProtoReflect().Descriptor().Fields()
		for i := range fields.Len() {
			name := holder + string(fields.Get(i).Name())
			if optionName(name) == "" && name != "payload_json" { // no Go option sets payload_json
				t.Errorf("%s has no name", name)
			}
			if goName := optionName(name); !strings.Contains(goName, " ") && goName != "" && !declared[goName[strings.LastIndex(goName, ".")+1:]] {
				t.Errorf("%s is named %s, which the package does not declare: add it to optionNames", name, goName)
			}
		}
	}
	for text, want := range map[string]string{
		"priority must be 0 to 9, not 10":                          "Priority must be 0 to 9, not 10",
		`queue "delay_seconds" is not a valid queue name`:          `Queue "delay_seconds" is not a valid queue name`,
		"delay_seconds and run_at are mutually exclusive":          "Delay and RunAt are mutually exclusive",
		"tasks[3].backoff.initial_seconds must not be negative":    "tasks[3]: Backoff.Initial must not be negative",
		"on_death.priority must be 0 to 9, not 10":                 "OnDeath: Priority must be 0 to 9, not 10",
		"settings.key_rate.tasks must be 1 to 1000000":             "KeyRate.Tasks must be 1 to 1000000",
		"misfire.catch_up_ticks requires policy catch_up":          "CatchUp requires policy catch_up",
		"queue.json and added_by.task_id":                          "queue.json and added_by.task_id",
		"the task would wait in a queue that has a priority limit": "the task would wait in a queue that has a priority limit",
	} {
		if got := withOptionNames(refuse("%s", text)); got.Error() != want || !errors.Is(got, ErrInvalid) {
			t.Errorf("%s: %v", text, got)
		}
	}
	if err := error(&Error{Code: codes.NotFound, Message: "queue"}); withOptionNames(err).Error() != "queue" || !strings.Contains(withOptionNames(unknown(err)).Error(), "unknown") {
		t.Error("another error was changed")
	}
}

// declaredNames returns the names of the functions and fields in the files that declare options and settings.
func declaredNames(t *testing.T) map[string]bool {
	names := map[string]bool{"Kind": true} // the method of Args
	for _, name := range []string{"task_options.go", "schedule_options.go", "lease.go", "queue.go"} {
		file, err := parser.ParseFile(token.NewFileSet(), name, nil, 0)
		if err != nil {
			t.Fatal(err)
		}
		for node := range ast.Preorder(file) {
			switch node := node.(type) {
			case *ast.FuncDecl:
				names[node.Name.Name] = true
			case *ast.Field:
				for _, field := range node.Names {
					names[field.Name] = true
				}
			}
		}
	}
	return names
}
