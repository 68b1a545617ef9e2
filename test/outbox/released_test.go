package outbox

import (
	"slices"
	"testing"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/internal/test/process"
)

// TestRelayOfVersion070SharesTheTable drains a backlog through a bounded queue with a released relay beside a current one. The released
// relay meets the full queue first, and is killed and replaced half-way.
func TestRelayOfVersion070SharesTheTable(t *testing.T) {
	if testing.Short() {
		return
	}
	const rows, keys, capacity = 6000, 20, 500
	t.Chdir("../..")
	releases := must(process.Releases(t.Context()))
	release := releases[slices.IndexFunc(releases, func(r process.Release) bool { return r.Version == "0.7.0" })]
	old := must(process.BuildReleased(t.Context(), t.TempDir(), release.Commit))
	server := must(process.StartNode(t.Context(), old, nil, "dev", "--data-dir", t.TempDir()))
	defer server.Kill()
	d := postgreSQL(t)
	s := &shop{T: t, database: d, db: d.open(t), c: must(client.New(client.Config{Addrs: []string{server.API}}))}
	defer s.c.Close()
	startOld := func() *process.Process {
		p := must(process.Start(old, process.Options{Args: []string{"outbox", "--dsn", d.source, "--addr", server.API, "--poll", "10ms"}}))
		t.Cleanup(func() { p.Kill() })
		return p
	}

	s.capacity("default", capacity)
	s.commit(bookings(rows, keys)...)
	first := startOld()
	s.await("SELECT (count(error) > 0)::text FROM rowlock_outbox", "true", func() {})
	must(s.db.Exec("UPDATE rowlock_outbox SET retry_at = now() + interval '1 hour' WHERE error IS NOT NULL")) // as after a long outage
	defer s.start(s.relay(d.open(t), s.c))()
	s.consume(rows, keys, capacity, func(taken int) {
		if taken == rows/2 {
			must(0, first.Kill())
			startOld()
		}
	})
	s.awaitRows(0)
}
