package outbox_test

import (
	"database/sql"
	"os"
	"strings"
	"testing"

	"github.com/rowlock/rowlock"
	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/client/outbox"
	"github.com/rowlock/rowlock/client/outbox/relay"
	"github.com/rowlock/rowlock/internal/test/postgres"
)

func TestGuideShowsTheSchema(t *testing.T) {
	guide, err := os.ReadFile("../../docs/guides/outbox.md")
	if err != nil {
		t.Fatal(err)
	}
	want := strings.NewReplacer(`"`, "", " IF NOT EXISTS", "").Replace(outbox.Default.Schema())
	if !strings.Contains(string(guide), want) {
		t.Errorf("the guide lacks the schema:\n%s", want)
	}
}

func TestExampleCommitsAnOrderAndItsTask(t *testing.T) {
	database := postgres.Start(t)
	database.Query("CREATE TABLE orders (id bigint); " + outbox.Default.Schema())
	t.Setenv("DATABASE_URL", database.DSN())
	ExampleEnqueue()
	if got := database.Query("SELECT id FROM orders"); got != "4711" {
		t.Errorf("got the orders %q, want 4711", got)
	}

	db, err := sql.Open("pgx", database.DSN())
	if err != nil {
		t.Fatal(err)
	}
	defer db.Close()
	c := rowlock.OpenTest(t).Client()
	r, err := relay.New(t.Context(), db, c, relay.Config{})
	if err != nil {
		t.Fatal(err)
	}
	if _, _, err := r.Drain(t.Context()); err != nil {
		t.Fatal(err)
	}
	tasks, _, err := c.Page(t.Context(), client.Query{Queue: "mail", Kind: "receipt", Where: "payload.order == 4711"})
	if err != nil || len(tasks) != 1 {
		t.Errorf("got the tasks %+v and error %v, want one receipt", tasks, err)
	}
}
