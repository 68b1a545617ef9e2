// Package importer migrates tasks from asynq and from the result of a PostgreSQL query. Repeating
// an import creates no duplicates.
package importer

import (
	"bytes"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/rowlock/rowlock/input"
	"github.com/rowlock/rowlock/internal/base/outbound"
	"github.com/rowlock/rowlock/internal/taskfile"
	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

// uniqueWindowSeconds is the unique window of an imported task. Within it, a repeated import does
// not duplicate the task, even if the task has finished.
const uniqueWindowSeconds = 30 * 24 * 3600

// queryPrefix and querySuffix wrap the user's query, so that each row is returned as JSON.
const queryPrefix, querySuffix = "SELECT row_to_json(task) FROM (\n", "\n) task"

// Postgres reads tasks from the result of a PostgreSQL query.
type Postgres struct {
	Query   string
	Schema  string        // replaces the search path, unless it is empty
	Queue   string        // for rows that name none
	Timeout time.Duration // limits the wait for each row; 0 means no limit
}

// Tasks runs the query, and validates its rows while it copies them to a task file. It returns the
// file and the number of rows.
func (s *Postgres) Tasks(ctx context.Context, db *pgconn.PgConn) (*taskfile.File, int, error) {
	read, into := io.Pipe()
	file, err := taskfile.Open(ctx, "-", read, s.Queue)
	if err != nil {
		return nil, 0, err
	}
	written := make(chan error, 1)
	go func() {
		err := s.copy(ctx, db, into)
		_ = into.CloseWithError(err)
		written <- err
	}()

	rows, err := file.Check()
	_ = read.Close() // Unblock the writer if the reader stopped early.
	if problem := <-written; problem != nil && !errors.Is(problem, io.ErrClosedPipe) {
		err = problem // The reader's error only repeats the writer's.
	}
	if line, ok := errors.AsType[*input.LineError](err); ok {
		err = fmt.Errorf("row %d: %w", line.Line, line.Err)
	}
	if err != nil {
		return nil, 0, errors.Join(err, file.Close())
	}
	return file, rows, nil
}

// Position returns the line of the user's query at which an error occurred, as a suffix for the
// message, or "" if it is unknown.
func (s *Postgres) Position(e *pgconn.PgError) string {
	at := int(e.Position) - 1 - len(queryPrefix)
	runes := []rune(s.Query)
	if at < 0 || at >= len(runes) {
		return ""
	}
	return fmt.Sprintf(" (line %d of the query)", 1+strings.Count(string(runes[:at]), "\n"))
}

// copy runs the query in a read-only transaction and writes each row as a JSON line.
func (s *Postgres) copy(ctx context.Context, db *pgconn.PgConn, w io.Writer) error {
	ctx, watchdog := outbound.Watch(ctx, s.Timeout)
	defer watchdog.Close()
	if err := db.Exec(ctx, "BEGIN READ ONLY").Close(); err != nil {
		return watchdog.Explain(err)
	}
	if s.Schema != "" {
		const setPath = "SELECT set_config('search_path', quote_ident($1), true)"
		if _, err := db.ExecParams(ctx, setPath, [][]byte{[]byte(s.Schema)}, nil, nil, nil).Close(); err != nil {
			return watchdog.Explain(err)
		}
	}
	rows := db.ExecParams(ctx, queryPrefix+s.Query+querySuffix, nil, nil, nil, nil)
	var problem error
	for number := 1; rows.NextRow(); number++ {
		watchdog.Reset()
		line, err := rowToLine(rows.Values()[0])
		if err != nil {
			problem = fmt.Errorf("row %d: %w", number, err)
			break
		}
		_, problem = w.Write(line)
		if problem != nil {
			break
		}
	}
	if problem != nil {
		return problem // The caller closes the connection, which cancels the query.
	}
	_, err := rows.Close()
	return watchdog.Explain(err)
}

// rowToLine converts a row to a line of a task file. It drops null columns, requires a unique key,
// and sets defaults for the unique mode and window that make the import repeatable.
func rowToLine(object []byte) ([]byte, error) {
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
		fields["unique_window_seconds"] = json.RawMessage(fmt.Sprint(uniqueWindowSeconds))
	}
	var line bytes.Buffer
	encoder := json.NewEncoder(&line) // Encode appends a newline.
	encoder.SetEscapeHTML(false)
	err := encoder.Encode(fields)
	return line.Bytes(), err
}

// Imported counts the rows of an import from PostgreSQL.
type Imported struct {
	Rows     int `json:"rows"`
	Enqueued int `json:"enqueued"`
	Existing int `json:"existing"` // enqueued by an earlier run
	Refused  int `json:"refused"`

	FirstRejection string `json:"-"`
}

// Send enqueues a file's tasks. inRows adds the rows of a failed request to its error.
func Send(
	ctx context.Context, tasks rowlockv1.TaskServiceClient, file *taskfile.File, progress func(tasks int), inRows func(error, []int) error,
) (done *Imported, err error) {
	done = &Imported{}
	id := rand.Text()
	batches := 0
	return done, file.Batches(func(b taskfile.Batch) error {
		resp, err := tasks.Enqueue(ctx, &rowlockv1.EnqueueRequest{Tasks: b.Tasks, RequestId: fmt.Sprintf("%s/%d", id, batches)})
		if err != nil {
			return inRows(err, b.Lines)
		}
		batches++
		for i, r := range resp.GetResults() {
			done.Rows++
			switch {
			case r.GetExisting():
				done.Existing++
			case r.GetError().GetCode() == 0:
				done.Enqueued++
			default:
				done.Refused++
				if done.Refused == 1 {
					done.FirstRejection = fmt.Sprintf("row %d: %s", b.Lines[i], r.GetError().GetMessage())
				}
			}
		}
		progress(len(b.Tasks))
		return nil
	})
}
