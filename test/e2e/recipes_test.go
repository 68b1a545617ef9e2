//go:build system

package e2e

import (
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/internal/test/postgres"
)

// TestImportPostgresWithTheGuidesRecipes runs the queries of the migration guide on jobs in each state.
func TestImportPostgresWithTheGuidesRecipes(t *testing.T) {
	t.Parallel()
	guide, err := os.ReadFile("../../docs/guides/moving.md")
	if err != nil {
		t.Fatal(err)
	}
	db := postgres.Start(t)
	db.Run(`CREATE TABLE solid_queue_jobs (id int, class_name text, arguments text DEFAULT '{}', scheduled_at timestamp, finished_at timestamp);
		CREATE TABLE solid_queue_failed_executions (id int, job_id int);
		INSERT INTO solid_queue_jobs (id, class_name, finished_at) VALUES (1, 'ready', NULL), (2, 'failed', NULL), (3, 'finished', now());
		INSERT INTO solid_queue_failed_executions VALUES (1, 2);
		CREATE TABLE oban_jobs (id serial, state text, worker text, attempt int, max_attempts int, args jsonb, scheduled_at timestamp);
		INSERT INTO oban_jobs (state, worker, attempt, max_attempts)
		VALUES ('available', 'once', 0, 1), ('retryable', 'retried', 2, 5), ('discarded', 'discarded', 5, 5)`)
	n := serve(t, t.TempDir(), nil)
	c := connect(t, n)

	for scheduler, want := range map[string][]string{"Solid Queue": {"ready 7"}, "Oban": {"once 1", "retried 3"}} {
		row := regexp.MustCompile(`(?m)^\| \[` + scheduler + `\].*`).FindString(string(guide))
		cells := strings.Split(strings.ReplaceAll(row, "`", ""), "|")
		query := "SELECT 'job-' || id AS unique_key, " + cells[3] + " FROM " + cells[2]
		queue := strings.ReplaceAll(scheduler, " ", "")
		must(t, n, "queue", "set", queue, "--max-attempts", "7")
		must(t, n, "import", "postgres", "--dsn", db.DSN(), "--query", query, "--queue", queue)

		tasks, _, err := c.Page(limited(t), client.Query{Queue: queue})
		var got []string
		for _, task := range tasks {
			got = append(got, fmt.Sprint(task.Kind, " ", task.MaxAttempts))
		}
		slices.Sort(got)
		if err != nil || !slices.Equal(got, want) {
			t.Errorf("%s: got the kinds and attempts %q and the error %v, want %q", scheduler, got, err, want)
		}
	}
}
