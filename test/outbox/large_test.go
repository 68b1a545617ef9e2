package outbox

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"fmt"
	"strconv"
	"strings"
	"testing"

	"github.com/rowlock/rowlock/client"
)

// TestLargeRowsAreReadInParts checks the size of the statements' results, and that large and small rows of a key stay in order.
func TestLargeRowsAreReadInParts(t *testing.T) {
	const rows, keys, limit = 100, 5, 17 << 20
	eachDatabase(t, func(t *testing.T, d database, db *sql.DB) {
		s := newShop(t, d, db)
		for n := range rows {
			task := booking(fmt.Sprint(n%keys), n)
			if n%4 > 0 {
				task.Args = receipt{int64(n), strings.Repeat("x", 400<<10)}
			}
			task.Options = append(task.Options, client.Label("n", fmt.Sprint(n)))
			s.commit(task)
		}

		meter := &resultMeter{inner: db.Driver(), source: d.source}
		metered := sql.OpenDB(meter)
		defer metered.Close()
		drain(t, d.relay(metered, s.c), rows, 0)
		if meter.largest > limit || meter.largest < 1<<20 {
			t.Errorf("the largest result has %d bytes, want at most %d", meter.largest, limit)
		}
		ids := make([]string, rows)
		for task, err := range s.c.List(t.Context(), client.Query{}) {
			ids[must(strconv.Atoi(must(task, err).Labels["n"]))] = task.ID
		}
		for n := keys; n < rows; n++ {
			if ids[n] <= ids[n-keys] {
				t.Fatalf("task %d has overtaken task %d", n, n-keys)
			}
		}
	})
}

// resultMeter is a driver that measures the text in the results of queries.
type resultMeter struct {
	inner   driver.Driver
	source  string
	largest int
}

func (m *resultMeter) Driver() driver.Driver { return m.inner }

func (m *resultMeter) Connect(context.Context) (driver.Conn, error) {
	conn, err := m.inner.Open(m.source)
	return meteredConn{stagedConn{conn, func(string) {}}, m}, err
}

type meteredConn struct {
	stagedConn
	meter *resultMeter
}

func (c meteredConn) QueryContext(ctx context.Context, query string, args []driver.NamedValue) (driver.Rows, error) {
	rows, err := c.Conn.(driver.QueryerContext).QueryContext(ctx, query, args)
	return &meteredRows{Rows: rows, meter: c.meter}, err
}

type meteredRows struct {
	driver.Rows
	meter *resultMeter
	bytes int
}

func (r *meteredRows) Next(values []driver.Value) error {
	if err := r.Rows.Next(values); err != nil {
		return err
	}
	for _, value := range values {
		text, _ := value.(string)
		r.bytes += len(text)
	}
	r.meter.largest = max(r.meter.largest, r.bytes)
	return nil
}
