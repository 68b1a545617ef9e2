package outbox

import (
	"context"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/rowlock/rowlock/cmd/rowlock/cli"
)

// database is an outbox.Database with one connection to PostgreSQL.
type database struct {
	config *pgconn.Config
	conn   *pgconn.PgConn // nil while disconnected
}

func (d *database) Connect(ctx context.Context) (err error) {
	if d.conn == nil {
		d.conn, err = cli.ConnectPostgres(ctx, d.config)
	}
	return err
}

func (d *database) Query(ctx context.Context, sql string, args ...string) ([][]string, error) {
	var params [][]byte
	for _, arg := range args {
		params = append(params, []byte(arg))
	}
	result := d.conn.ExecParams(ctx, sql, params, nil, nil, nil).Read()
	rows := make([][]string, len(result.Rows))
	for i, row := range result.Rows {
		for _, value := range row {
			rows[i] = append(rows[i], string(value))
		}
	}
	return rows, result.Err
}

func (d *database) Begin(ctx context.Context) error  { return d.conn.Exec(ctx, "BEGIN").Close() }
func (d *database) Commit(ctx context.Context) error { return d.conn.Exec(ctx, "COMMIT").Close() }

// Release closes the connection, which rolls back its transaction.
func (d *database) Release(ctx context.Context) {
	if d.conn != nil {
		cli.ClosePostgres(ctx, d.conn)
		d.conn = nil
	}
}
