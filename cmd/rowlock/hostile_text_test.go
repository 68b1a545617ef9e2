package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/spf13/cobra"
	"go.yaml.in/yaml/v3"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/rowlock/rowlock/cmd/rowlock/cli"
	"github.com/rowlock/rowlock/internal/test/suite"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
)

// hostile has what a terminal, YAML or a reader of lines would interpret. Each output line that starts with "forged" is a failure.
const hostile = "marker\x1b]0;title\a\x1b[2J\u009b2J\x00\x7f\u0085\r\nforged: [\u2028"

// withoutC0 is for fields that refuse only ASCII control characters.
const withoutC0 = "marker\u009b2J\u0085"

// withHostileText makes a request with hostile text in each field of text that accepts it, and returns the last successful response.
// The field of each try is chosen by reflection, so that new fields are covered.
func withHostileText[Req proto.Message, Resp any](
	t *testing.T, send func(context.Context, Req, ...grpc.CallOption) (Resp, error), req Req,
) Resp {
	t.Helper()
	resp, err := send(t.Context(), req)
	if err != nil {
		t.Fatalf("%T: %v", req, err)
	}
	try := func(m protoreflect.Message, f protoreflect.FieldDescriptor, text string) {
		before := proto.Clone(m.Interface()).ProtoReflect()
		if !setText(m, f, text) {
			return
		}
		if r, err := send(t.Context(), req); err == nil && !strings.Contains(fmt.Sprint(r), "error:") {
			resp = r
		} else if m.Clear(f); before.Has(f) {
			m.Set(f, before.Get(f))
		}
	}
	var visit func(m protoreflect.Message)
	visit = func(m protoreflect.Message) {
		for i, fields := 0, m.Descriptor().Fields(); i < fields.Len(); i++ {
			switch f := fields.Get(i); {
			case f.Message() != nil && m.Has(f) && f.IsList():
				visit(m.Get(f).List().Get(0).Message())
			case f.Message() != nil && m.Has(f) && !f.IsMap():
				visit(m.Get(f).Message())
			case f.Name() != "request_id" && f.Name() != "unique_key": // with either, the next try would be a duplicate
				try(m, f, withoutC0)
				try(m, f, hostile)
			}
		}
	}
	visit(req.ProtoReflect())
	return resp
}

// setText sets a field, and reports whether it is one that holds text.
func setText(m protoreflect.Message, f protoreflect.FieldDescriptor, s string) bool {
	text := protoreflect.ValueOfString(s)
	switch {
	case f.IsMap() && f.MapValue().Kind() == protoreflect.StringKind:
		m.Mutable(f).Map().Set(protoreflect.ValueOfString("key").MapKey(), text)
	case f.Kind() == protoreflect.StringKind && f.IsList():
		m.Mutable(f).List().Append(text)
	case f.Kind() == protoreflect.StringKind:
		m.Set(f, text)
	case f.Kind() == protoreflect.BytesKind && !f.IsList():
		m.Set(f, protoreflect.ValueOfBytes([]byte(s)))
	default:
		return false
	}
	return true
}

// fillWithHostileText creates one of everything, and returns the arguments to try with the commands of each group.
func fillWithHostileText(t *testing.T, addr string) map[string][]string {
	conn, err := grpc.NewClient(addr, grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	webhook := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { http.Error(w, hostile, http.StatusGone) }))
	t.Cleanup(webhook.Close)

	tasks := pb.NewTaskServiceClient(conn)
	waiting := withHostileText(t, tasks.Enqueue, &pb.EnqueueRequest{Tasks: []*pb.NewTask{{Queue: "idle"}}}).GetResults()[0].GetTaskId()
	withHostileText(t, pb.NewScheduleServiceClient(conn).PutSchedule,
		&pb.PutScheduleRequest{Name: "yearly", Spec: &pb.ScheduleSpec{Expression: "@yearly"}, Task: &pb.NewTask{Queue: "idle"}})
	withHostileText(t, pb.NewQueueServiceClient(conn).SetQueue,
		&pb.SetQueueRequest{Name: "idle", Settings: &pb.QueueSettings{MaxTasks: 1000}})
	withHostileText(t, pb.NewAlertServiceClient(conn).PutAlert,
		&pb.PutAlertRequest{Name: "hook", Url: webhook.URL, DeadLetters: proto.Uint64(1)})
	withHostileText(t, pb.NewAccessServiceClient(conn).CreateToken, &pb.CreateTokenRequest{Name: "reader", Grants: []*pb.Grant{{Role: "viewer"}}})
	batch := withHostileText(t, pb.NewBatchServiceClient(conn).CreateBatch, &pb.CreateBatchRequest{OnComplete: &pb.NewTask{Queue: "idle"}})
	workflow := withHostileText(t, pb.NewWorkflowServiceClient(conn).EnqueueGraph,
		&pb.EnqueueGraphRequest{Tasks: []*pb.NewTask{{Queue: "idle", Ref: "first"}}})
	session, ids := workWithHostileText(t, conn)
	return map[string][]string{
		"task": append(ids, waiting), "dlq": {"busy", ids[0]}, "queue": {"idle", "busy"}, "schedule": {"yearly"}, "alert": {"hook"},
		"token": {"reader"}, "batch": {batch.GetBatch().GetId()}, "workflow": {workflow.GetWorkflowId()}, "workers": {fmt.Sprint(session)},
	}
}

// workWithHostileText returns a session, and the IDs of a dead letter and of a completed, a retrying and a running task.
func workWithHostileText(t *testing.T, conn *grpc.ClientConn) (session uint64, ids []string) {
	ctx, workers := t.Context(), pb.NewWorkerServiceClient(conn)
	must := func(_ any, err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	info := &pb.WorkerInfo{WorkerId: "w", Queues: []*pb.QueueWeight{{Queue: "busy"}}, Kinds: []string{"job"}}
	session = withHostileText(t, workers.OpenSession, &pb.OpenSessionRequest{Worker: info}).GetSessionId()
	var leases []*pb.LeasedTask
	for range 4 {
		must(pb.NewTaskServiceClient(conn).Enqueue(ctx, &pb.EnqueueRequest{Tasks: []*pb.NewTask{{
			Queue: "busy", Kind: "job", Backoff: &pb.Backoff{DelaysSeconds: []float64{3600}},
		}}}))
		resp, err := workers.Lease(ctx, &pb.LeaseRequest{SessionId: session, MaxTasks: 1, WaitSeconds: 30})
		must(nil, err)
		l := resp.GetTasks()[0]
		leases, ids = append(leases, l), append(ids, l.GetId())
		must(pb.NewStepServiceClient(conn).WriteJournal(ctx, &pb.WriteJournalRequest{Writes: []*pb.JournalWrite{
			{TaskId: l.GetId(), Token: l.GetToken(), Kind: pb.JournalEntry_step, Name: "done", Value: []byte(hostile)},
			{TaskId: l.GetId(), Token: l.GetToken(), Kind: pb.JournalEntry_step, Name: "failed", Error: hostile},
		}}))
		must(workers.Heartbeat(ctx, &pb.HeartbeatRequest{
			SessionId: session, Progress: []*pb.LeaseProgress{{TaskId: l.GetId(), Token: l.GetToken(), Message: hostile}},
		}))
	}
	must(workers.Fail(ctx, &pb.FailRequest{TaskId: ids[0], Token: leases[0].GetToken(), Failure: &pb.Failure{Message: hostile, Permanent: true}}))
	must(workers.Complete(ctx, &pb.CompleteRequest{TaskId: ids[1], Token: leases[1].GetToken(), Result: []byte(hostile)}))
	must(workers.Fail(ctx, &pb.FailRequest{TaskId: ids[2], Token: leases[2].GetToken(), Failure: &pb.Failure{Message: hostile}}))
	return session, ids
}

// readingVerbs are the commands that change nothing. They run first, while everything exists.
var readingVerbs = []string{
	"get", "list", "explain", "steps", "search", "export", "groups", "history", "wait", "watch", "tail", "top", "doctor", "status", "members",
}

// TestUsersTextStaysText runs every command that connects to a cluster, in every format, against hostile text.
func TestUsersTextStaysText(t *testing.T) {
	suite.System(t)
	t.Chdir(t.TempDir())
	server := started(t, "server", "--data-dir", "data", "--bootstrap-expect", "1", "--session-ttl", "5m")
	defer server.stop()
	arguments := fillWithHostileText(t, server.API)
	var reading, changing []*cobra.Command
	commands(rootCommand(testProgram()), func(cmd *cobra.Command) {
		switch group := strings.Fields(cmd.CommandPath() + " root")[1]; {
		case cmd.Flags().Lookup("addr") == nil, slices.Contains([]string{"worker", "bench", "import", "outbox", "kubernetes"}, group):
		case slices.Contains(readingVerbs, cmd.Name()):
			reading = append(reading, cmd)
		default:
			changing = append(changing, cmd)
		}
	})
	shown := map[string]bool{}
	for _, cmd := range slices.Concat(reading, changing) {
		path := strings.Fields(cmd.CommandPath())[1:]
		tried := append([]string{""}, arguments[path[0]]...)
		if !slices.Contains(reading, cmd) {
			tried = tried[:min(len(tried), 2)]
		}
		for _, argument := range tried {
			for _, format := range formatsOf(cmd) {
				args := slices.Concat(path, strings.Fields(argument+" "+usefulFlags(cmd, format)))
				code, stdout, stderr := runBriefly(t, server.API, cmd, args)
				if err := checkText(format, stdout, stderr); err != nil {
					t.Errorf("%v: %v:\n%q\n%q", args, err, stdout, stderr)
				}
				key := strings.Join(append(path, format), " ")
				shown[key] = shown[key] || strings.Contains(stdout, "marker")
				if code == cli.ExitUsage {
					break
				}
			}
		}
	}
	for _, command := range []string{"task get", "task explain", "task steps", "dlq list", "dlq groups", "workers list", "batch get"} {
		for _, format := range []string{"table", "json", "yaml"} {
			if !shown[command+" "+format] {
				t.Errorf("%s -o %s never showed the text", command, format)
			}
		}
	}
}

func formatsOf(cmd *cobra.Command) []string {
	if cmd.Flags().Lookup("output") == nil {
		return []string{""}
	}
	return []string{"table", "json", "yaml"}
}

func usefulFlags(cmd *cobra.Command, format string) (flags string) {
	if cmd.Flags().Lookup("once") != nil {
		flags = "--once"
	}
	if format != "" {
		flags += " -o " + format
	}
	return flags
}

// runBriefly runs a command, and interrupts it if it is one that waits.
func runBriefly(t *testing.T, addr string, cmd *cobra.Command, args []string) (code int, stdout, stderr string) {
	limit := time.Minute
	if slices.Contains([]string{"wait", "watch", "tail", "drain"}, cmd.Name()) {
		limit = 30 * time.Millisecond
	}
	ctx, cancel := context.WithTimeout(t.Context(), limit)
	defer cancel()
	var out, log bytes.Buffer
	code = Main(ctx, args, strings.NewReader(""), &out, &log, []string{"ROWLOCK_ADDR=" + addr})
	return code, out.String(), log.String()
}

func checkText(format, stdout, stderr string) error {
	var decoder interface{ Decode(any) error } = json.NewDecoder(strings.NewReader(stdout))
	switch {
	case format == "yaml":
		decoder = yaml.NewDecoder(strings.NewReader(stdout))
	case format != "json" && strings.HasPrefix(stdout, `{"`): // an export to a pipe, which is exact
		stdout = ""
	case format != "json":
		decoder = nil
	}
	for value := new(any); decoder != nil; {
		if err := decoder.Decode(value); errors.Is(err, io.EOF) {
			break
		} else if err != nil {
			return err
		}
	}
	switch text := "\n" + stdout + "\n" + stderr; {
	case !utf8.ValidString(text), strings.ContainsFunc(text, func(r rune) bool { return unicode.IsControl(r) && r != '\n' && r != '\t' }):
		return errors.New("it has control characters")
	case strings.Contains(text, "\nforged"):
		return errors.New("a field starts a line")
	}
	return nil
}
