package main

import (
	"errors"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/proto"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/cmd/rowlock/cli"
	"github.com/rowlock/rowlock/rpc/fault"
	"github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/task"
)

func find(t *testing.T, line string) *cobra.Command {
	t.Helper()
	cmd, rest, err := rootCommand(testProgram()).Find(strings.Fields(line))
	if err == nil {
		err = cmd.ParseFlags(rest)
	}
	if err != nil {
		t.Fatal(err)
	}
	return cmd
}

// TestErrorsNameFlags checks that API field names in errors are replaced with the corresponding flags.
func TestErrorsNameFlags(t *testing.T) {
	for _, c := range []struct{ line, says, want string }{
		{"schedule put s q --cron x", `spec.expression "x": want 5 fields`, `--cron "x": want 5 fields`},
		{"schedule put s q --cron @daily --except x", `spec.expression.except has "x": want a date`, `--except has "x": want a date`},
		{"schedule put s q --every 1s", "spec.expression is too often", "--every is too often"},
		{"schedule put s q", "spec.time_zone is unknown", "--zone is unknown"},
		{"schedule put s q", "task.priority must be 0 to 9, not 10", "--priority must be 0 to 9, not 10"},
		{"schedule put s! q", `name "s!" is not a valid schedule name`, `NAME "s!" is not a valid schedule name`},
		{"enqueue mail", "tasks[0].delay_seconds is required with unique_mode debounce", "--delay is required with --unique-mode debounce"},
		{"enqueue mail", `tasks[0].unique_key "kind of max_tasks" is long`, `--unique-key "kind of max_tasks" is long`},
		{"enqueue mail", "tasks[0].payload has 9 bytes of the queue", "--payload has 9 bytes of the queue"},
		{"enqueue m!", `tasks[0].queue "m!" is not a valid queue name`, `QUEUE "m!" is not a valid queue name`},
		{"enqueue mail", "task 1: see payload-file or /etc/max_tasks", "task 1: see payload-file or /etc/max_tasks"},
		{"enqueue --from-file x", "tasks[7].delay_seconds must not be negative", "tasks[7].delay_seconds must not be negative"},
		{"queue set mail", "settings.rate.burst must be at most 9", "--rate-burst must be at most 9"},
		{"queue set mail", `settings.fair_weights["k"] must be 1`, `--fair-weight["k"] must be 1`},
		{"batch create", "on_success.queue is required", "--on-success: queue is required"},
		{"workflow submit x", "task \"a\": max_attempts must be at most 9", "task \"a\": max_attempts must be at most 9"},
	} {
		err := inFlags(find(t, c.line), &client.Error{Code: codes.InvalidArgument, Message: c.says})
		if code, text := cli.Explain(t.Context(), err); code != cli.ExitUsage || text != c.want {
			t.Errorf("%s: %d %q, want %q", c.line, code, text, c.want)
		}
	}
	for _, err := range []error{nil, cli.Usagef("max_tasks is mine"), &client.Error{Code: codes.NotFound, Message: "max_tasks"}, errors.New("max_tasks")} {
		if got := inFlags(find(t, "queue set mail"), err); !errors.Is(got, err) {
			t.Errorf("%v became %v", err, got)
		}
	}
}

// TestDependencyErrorNamesFlag checks that the error for a failed parent suggests --depends-on-end if the command has that flag.
func TestDependencyErrorNamesFlag(t *testing.T) {
	err := &client.Error{Code: codes.FailedPrecondition, Message: (&fault.Task{Code: task.DependencyFailed}).Error()}
	for line, want := range map[string]string{"enqueue mail": "(--depends-on-end)", "retry 1": whenAny} {
		if code, text := cli.Explain(t.Context(), inFlags(find(t, line), err)); code != cli.ExitRefused || !strings.HasSuffix(text, want) {
			t.Errorf("%s: %d %q, want %s", line, code, text, want)
		}
	}
}

// TestFieldsHaveFlags checks that fieldFlags covers every field that a command sets, and names only existing flags.
func TestFieldsHaveFlags(t *testing.T) {
	for _, c := range []struct {
		line    string
		message proto.Message
		not     string // fields that the command does not set
	}{
		{"enqueue mail", &rowlockv1.NewTask{}, "ref payload_json backoff added_by"},
		{"schedule put s q", &rowlockv1.ScheduleSpec{}, ""},
		{"schedule put s q", &rowlockv1.PutScheduleRequest{}, "spec misfire task paused dry_run skip_if_ended request_id schedule " +
			"revision next_at next_due_at next_times queued_at live_task_ids live_workflow_ids live_batch_ids health live_tasks created_at updated_at runs failures ended description " +
			"effective_deadline_seconds etag declared"},
		{"queue set mail", &rowlockv1.QueueSettings{}, "backoff"},
		{"batch create", &rowlockv1.CreateBatchRequest{}, "added_by"},
		{"task list", &rowlockv1.ListTasksRequest{}, "newest_first omit_payload older_than_seconds stale"},
	} {
		cmd := find(t, c.line)
		fields := c.message.ProtoReflect().Descriptor().Fields()
		for i := range fields.Len() {
			name := string(fields.Get(i).Name())
			if flagForField(cmd, name) == "" && !strings.Contains(" "+c.not+" ", " "+name+" ") {
				t.Errorf("%s: no flag fills %s.%s", c.line, c.message.ProtoReflect().Descriptor().Name(), name)
			}
		}
	}
	flags := map[string]bool{}
	commands(rootCommand(testProgram()), func(cmd *cobra.Command) {
		cmd.Flags().VisitAll(func(f *pflag.Flag) { flags[f.Name] = true })
	})
	for field, names := range fieldFlags {
		for _, name := range names {
			if !flags[name] && strings.ToUpper(name) != name {
				t.Errorf("%s: no command has --%s", field, name)
			}
		}
	}
}
