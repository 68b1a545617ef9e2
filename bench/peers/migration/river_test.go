package migration

import (
	"context"
	"errors"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/riverqueue/river"
	"github.com/riverqueue/river/riverdriver/riverpgxv5"
	"github.com/riverqueue/river/rivermigrate"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/internal/test/eventually"
	"github.com/rowlock/rowlock/internal/test/postgres"
)

type sendMail struct {
	To   string `json:"to"`
	Fail bool   `json:"fail"`
}

func (sendMail) Kind() string { return "send_mail" }

type mailer struct {
	river.WorkerDefaults[sendMail]
}

func (mailer) Work(_ context.Context, job *river.Job[sendMail]) error {
	if job.Args.Fail {
		return errors.New("try later")
	}
	return nil
}

func (mailer) NextRetry(*river.Job[sendMail]) time.Time { return time.Now().Add(time.Hour) }

// TestImportRiverWithTheGuidesQuery imports jobs that River has written, using the query from the migration guide.
func TestImportRiverWithTheGuidesQuery(t *testing.T) {
	guide, err := os.ReadFile("../../../docs/guides/moving.md")
	if err != nil {
		t.Fatal(err)
	}
	_, query, _ := strings.Cut(string(guide), "-- river.sql\n")
	query, _, ok := strings.Cut(query, "```")
	if !ok {
		t.Fatal("the guide has no query")
	}
	server := postgres.Start(t)
	db, err := pgxpool.New(t.Context(), server.DSN())
	if err != nil {
		t.Fatal(err)
	}
	defer db.Close()
	driver := riverpgxv5.New(db)
	migrator, err := rivermigrate.New(driver, nil)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := migrator.Migrate(t.Context(), rivermigrate.DirectionUp, nil); err != nil {
		t.Fatal(err)
	}
	workers := river.NewWorkers()
	river.AddWorker(workers, mailer{})
	r, err := river.NewClient(driver, &river.Config{Queues: map[string]river.QueueConfig{"mail": {MaxWorkers: 1}}, Workers: workers, FetchPollInterval: 100 * time.Millisecond})
	if err != nil {
		t.Fatal(err)
	}
	put := func(to string, fail bool, options river.InsertOpts) {
		t.Helper()
		options.Queue = "mail"
		if _, err := r.Insert(t.Context(), sendMail{to, fail}, &options); err != nil {
			t.Fatal(err)
		}
	}
	put("done", false, river.InsertOpts{})
	put("retried", true, river.InsertOpts{MaxAttempts: 4})
	put("discarded", true, river.InsertOpts{MaxAttempts: 1})
	if err := r.Start(t.Context()); err != nil {
		t.Fatal(err)
	}
	eventually.True(t, "River has run them", func() bool {
		var ran int
		err := db.QueryRow(t.Context(), "SELECT count(*) FROM river_job WHERE state IN ('completed', 'retryable', 'discarded')").Scan(&ran)
		return err == nil && ran == 3
	})
	if err := r.Stop(t.Context()); err != nil {
		t.Fatal(err)
	}
	due := time.Now().Add(2 * time.Hour).Truncate(time.Second)
	put("plain", false, river.InsertOpts{Tags: []string{"new-user", "trial"}})
	put("later", false, river.InsertOpts{ScheduledAt: due, Priority: 4})

	s, target := serve(t)
	move := []string{"import", "postgres", "--dsn", server.DSN(), "--query", query, "-o", "json"}
	for _, want := range []string{`"enqueued":3,"existing":0`, `"enqueued":0,"existing":3`} {
		if code, out, stderr := run(t, s, move...); code != 0 || !strings.Contains(out, want) {
			t.Fatalf("exit code %d, %s, %s, want %s", code, out, stderr, want)
		}
	}
	all := map[string]*client.TaskInfo{}
	for _, task := range tasks(t, target) {
		for _, to := range []string{"plain", "later", "retried"} {
			if strings.Contains(string(task.Payload), `"`+to+`"`) {
				all[to] = task
			}
		}
	}
	plain, later, retried := all["plain"], all["later"], all["retried"]
	if plain == nil || later == nil || retried == nil {
		t.Fatalf("the tasks are %v", all)
	}
	if plain.State != client.Pending || plain.Queue != "mail" || plain.Kind != "send_mail" || plain.Priority != 5 || plain.MaxAttempts != 25 || plain.Labels["tags"] != "new-user,trial" {
		t.Errorf("the available job is %+v", plain)
	}
	if later.State != client.Scheduled || !later.RunAt.Equal(due) || later.Priority != 2 {
		t.Errorf("the scheduled job is %+v", later)
	}
	if retried.State != client.Scheduled || retried.MaxAttempts != 3 {
		t.Errorf("the retried job is %+v", retried)
	}
}
