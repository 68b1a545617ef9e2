package importer

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"regexp"
	"strings"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/rowlock/rowlock/cmd/rowlock/cli"
	"github.com/rowlock/rowlock/cmd/rowlock/taskfile"
	"github.com/rowlock/rowlock/input"
	"github.com/rowlock/rowlock/internal/outbound"
)

// postgres is a query of a database.
type postgres struct {
	dsn, query string
	timeout    time.Duration // for the next row; 0 is unlimited
}

// keptKeys is how long a row's key is remembered after its task has ended, so that a repeat finds it.
const keptKeys = 30 * 24 * 3600

// queryEnd is a semicolon with nothing behind it but comments.
var queryEnd = regexp.MustCompile(`;\s*(--[^\n]*\s*)*$`)

func (s *postgres) check() error {
	if s.timeout < 0 {
		return cli.Usagef("--db-timeout %s: want 0s or more", s.timeout)
	}
	if path, ok := strings.CutPrefix(s.query, "@"); ok {
		text, err := os.ReadFile(path)
		if err != nil {
			return cli.Usagef("--query: %s", err)
		}
		if text, err = input.Text(text); err != nil {
			return cli.Usagef("--query: %s: %s", path, err)
		}
		s.query = string(text)
	}
	if s.query = queryEnd.ReplaceAllString(s.query, ""); input.Trim(s.query) == "" {
		return cli.Usagef("--query is required: a SELECT statement that returns the tasks")
	}
	return nil
}

// tasks copies the rows into a file of tasks.
func (s *postgres) tasks(ctx context.Context, queue string) (*taskfile.File, error) {
	config, err := cli.PostgresConfig(s.dsn, "rowlock import")
	if err != nil {
		return nil, err
	}
	db, err := cli.ConnectPostgres(ctx, config)
	if err != nil {
		return nil, err
	}
	defer cli.ClosePostgres(ctx, db)
	file, err := spool(func(w io.Writer) error { return s.copy(ctx, db, w) }, queue)
	var stall *outbound.StallError
	if errors.As(err, &stall) {
		return nil, cli.Exitf(cli.ExitUnavailable, "the database sent no row for %s (--db-timeout); nothing was enqueued", stall.After)
	}
	var refusal *pgconn.PgError
	if errors.As(err, &refusal) {
		return nil, cli.Exitf(cli.ExitRefused, "the database rejected the query: %s%s", refusal.Message, position(refusal, s.query))
	}
	if err != nil {
		return nil, cli.Exitf(cli.ExitRefused, "%s; nothing was enqueued", err)
	}
	return file, nil
}

// before and after stand around the query.
const before, after = "SELECT row_to_json(task) FROM (\n", "\n) task"

// position says where in the query an error is.
func position(e *pgconn.PgError, query string) string {
	at := int(e.Position) - 1 - len(before)
	runes := []rune(query)
	if at < 0 || at >= len(runes) {
		return ""
	}
	return fmt.Sprintf(" (line %d of the query)", 1+strings.Count(string(runes[:at]), "\n"))
}

// copy writes each row as a line.
func (s *postgres) copy(ctx context.Context, db *pgconn.PgConn, w io.Writer) error {
	ctx, watchdog := outbound.Watch(ctx, s.timeout)
	defer watchdog.Close()
	if err := db.Exec(ctx, "BEGIN READ ONLY").Close(); err != nil {
		return watchdog.Explain(err)
	}
	rows := db.ExecParams(ctx, before+s.query+after, nil, nil, nil, nil)
	var problem error
	for number := 1; rows.NextRow(); number++ {
		watchdog.Reset()
		line, err := row(rows.Values()[0])
		if err != nil {
			problem = fmt.Errorf("row %d: %w", number, err)
			break
		}
		if _, problem = w.Write(line); problem != nil {
			break
		}
	}
	if problem != nil {
		return problem // the connection is closed, and the query ends with it
	}
	_, err := rows.Close()
	return watchdog.Explain(err)
}

// row is a row as a line of a file of tasks: a column that is null says nothing, and the key is kept for repeats.
func row(object []byte) ([]byte, error) {
	var fields map[string]json.RawMessage
	if err := json.Unmarshal(object, &fields); err != nil {
		return nil, err
	}
	for name, value := range fields {
		if string(value) == "null" {
			delete(fields, name)
		}
	}
	if len(fields["unique_key"]) == 0 {
		return nil, errors.New("unique_key is required to prevent duplicates when the import is repeated: select one, " +
			"such as 'tasks-' || id AS unique_key")
	}
	if fields["unique_mode"] == nil {
		fields["unique_mode"] = json.RawMessage(`"return"`)
	}
	if fields["unique_window_seconds"] == nil {
		fields["unique_window_seconds"] = json.RawMessage(fmt.Sprint(keptKeys))
	}
	var line bytes.Buffer
	encoder := json.NewEncoder(&line) // it ends the line
	encoder.SetEscapeHTML(false)
	err := encoder.Encode(fields)
	return line.Bytes(), err
}
