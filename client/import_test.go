package client_test

import (
	"errors"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/rowlock/rowlock/client"
)

// readAndDelete returns a task as it was before its deletion.
func readAndDelete(t *testing.T, c *client.Client, id string) *client.TaskInfo {
	t.Helper()
	info, err := c.Get(t.Context(), id)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := c.Delete(t.Context(), id); err != nil {
		t.Fatal(err)
	}
	return info
}

func TestRerunFinishedImportsATaskAsPending(t *testing.T) {
	ctx, c := t.Context(), connect()
	defer c.Close()
	id := enqueue(ctx, c, "import-rerun", 1)[0]
	if _, err := c.Cancel(ctx, id); err != nil {
		t.Fatal(err)
	}
	cancelled := []*client.TaskInfo{readAndDelete(t, c, id)}
	if _, err := c.Import(ctx, cancelled); !errors.Is(err, client.ErrState) {
		t.Fatalf("without the option: got %v, want ErrState", err)
	}
	if _, err := c.Import(ctx, cancelled, client.RerunFinished()); err != nil {
		t.Fatal(err)
	}
	if got, err := c.Get(ctx, id); err != nil || got.State != client.Pending || string(got.Payload) != string(cancelled[0].Payload) {
		t.Errorf("got %+v, %v, want a pending task with the payload %s", got, err, cancelled[0].Payload)
	}
}

func TestDryRunReportsResultsAndImportsNothing(t *testing.T) {
	ctx, c := t.Context(), connect()
	defer c.Close()
	ids := enqueue(ctx, c, "import-dry-run", 2, client.Delay(time.Hour))
	live, err := c.Get(ctx, ids[1])
	if err != nil {
		t.Fatal(err)
	}
	results, err := c.Import(ctx, []*client.TaskInfo{readAndDelete(t, c, ids[0]), live}, client.DryRun())
	if len(results) != 2 || results[0].Err != nil || !errors.Is(results[1].Err, client.ErrConflict) {
		t.Errorf("got %+v, %v, want the deleted task accepted and the live one refused", results, err)
	}
	if got, err := c.Get(ctx, ids[0]); !errors.Is(err, client.ErrNotFound) {
		t.Errorf("after the dry run: got %+v, %v, want ErrNotFound", got, err)
	}
}

func TestImportLogsEachWarningOnce(t *testing.T) {
	var log strings.Builder
	c, err := server.Connect(client.Config{Logger: slog.New(slog.NewTextHandler(&log, nil))})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	const queue = "import-expired"
	if _, err := c.Queues().Set(t.Context(), queue, client.QueueSettings{DeadLetterRetention: time.Minute}); err != nil {
		t.Fatal(err)
	}
	var tasks []*client.TaskInfo
	for _, id := range enqueue(t.Context(), c, queue, 2) {
		info := readAndDelete(t, c, id)
		info.State = client.DeadLetter
		info.FinishedAt = time.Now().Add(-time.Hour)
		tasks = append(tasks, info)
	}
	const setting = "dead_letter_retention_seconds"
	results, err := c.Import(t.Context(), tasks)
	if err != nil || !strings.Contains(results[1].Warning, setting) {
		t.Errorf("got %+v, %v, want warnings that name %s", results, err, setting)
	}
	if strings.Count(log.String(), setting) != 1 {
		t.Errorf("got the log %q, want one warning", log.String())
	}
}
