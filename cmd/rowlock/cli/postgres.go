package cli

import (
	"cmp"
	"context"
	"strings"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/rowlock/rowlock/internal/base/outbound"
)

// PostgresConfig parses --dsn, which can also be a URL of SQLAlchemy or Prisma. name is the default
// application_name of the connection.
//
// The caller applies the schema, if the URL has one. It is not sent as the connection's
// search_path, which PgBouncer would refuse.
func PostgresConfig(dsn, name string) (config *pgconn.Config, schema string, err error) {
	if dsn, err = libpqURL(dsn); err == nil {
		config, err = pgconn.ParseConfig(dsn)
	}
	// matches text: pgconn has no value for this error.
	if err != nil && strings.HasSuffix(err.Error(), "(sslmode is invalid)") {
		return nil, "", Usagef("--dsn: sslmode or ssl is invalid: want sslmode=disable, allow, prefer, require, verify-ca or verify-full " +
			"(for node-postgres's no-verify, use require)")
	}
	if err != nil {
		return nil, "", Usagef("--dsn: %s", err)
	}
	schema = config.RuntimeParams["schema"]
	delete(config.RuntimeParams, "schema")
	if config.RuntimeParams["application_name"] == "" {
		config.RuntimeParams["application_name"] = name
	}
	config.RuntimeParams["client_encoding"] = "UTF8" // regardless of the database's encoding
	config.ConnectTimeout = cmp.Or(config.ConnectTimeout, outbound.ConnectTimeout)
	return config, schema, nil
}

// ConnectPostgres opens a connection, and retries network errors. A failure has the exit code
// ExitUnavailable.
func ConnectPostgres(ctx context.Context, config *pgconn.Config) (*pgconn.PgConn, error) {
	db, err := outbound.Connect(ctx, "PostgreSQL", func() (*pgconn.PgConn, error) { return pgconn.ConnectConfig(ctx, config) })
	if err != nil {
		return nil, Exitf(ExitUnavailable, "cannot connect to the database: %s", err)
	}
	return db, nil
}

// ClosePostgres closes a connection, even if ctx is cancelled or the database does not respond.
func ClosePostgres(ctx context.Context, db *pgconn.PgConn) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Second)
	defer cancel()
	_ = db.Close(ctx) // the socket is closed either way
}
