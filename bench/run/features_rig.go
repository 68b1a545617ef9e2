package main

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"path/filepath"
	"runtime"
	"strconv"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/internal/test/process"
)

const featureRunTimeout = 2 * time.Minute

// featureRun is one run of a routine. Its tasks carry the numbers from 1 to size. Those that the program's own worker runs are in the
// default queue, and all others in queue.
type featureRun struct {
	routine string
	size    int
	queue   string
	// The tasks to import, as the Go SDK and REST return them. The command line gets a file, which is named like the queue.
	exported     []*client.TaskInfo
	exportedJSON []json.RawMessage
}

// featureProgram is a client and a worker that use one interface.
type featureProgram interface {
	// do runs a routine, and returns the sum of the numbers that it has read.
	do(ctx context.Context, run *featureRun) (int, error)
	// cpu returns the CPU time that the program has used so far.
	cpu() (time.Duration, error)
	close() error
}

// featureRig measures the runs of one row.
type featureRig struct {
	*server
	binary   string
	feature  feature
	program  featureProgram
	database *pgconn.PgConn // nil unless the feature needs it
	keys     string         // the key file; empty unless the feature is encrypted
}

const createOutbox = `CREATE TABLE IF NOT EXISTS rowlock_outbox (
	id uuid PRIMARY KEY DEFAULT gen_random_uuid(), position bigserial UNIQUE, task jsonb NOT NULL,
	sent_at timestamptz, error text, retry_at timestamptz, tries integer NOT NULL DEFAULT 0)`

func (c *featureCosts) newRig(ctx context.Context, s *server, row featureRow) (_ *featureRig, err error) {
	if err := awaitFeatureLevel(ctx, s.client); err != nil {
		return nil, err
	}
	r := &featureRig{server: s, binary: c.binary, feature: row.feature}
	if row.encrypted {
		r.keys = filepath.Join(s.dir, rand.Text()+".keys")
		if _, err := outputOf(ctx, c.binary, process.Options{Args: []string{"key", "create", r.keys}}); err != nil {
			return nil, err
		}
	}
	if row.database {
		if r.database, err = pgconn.Connect(ctx, c.database); err != nil {
			return nil, err
		}
		if _, err := execute(ctx, r.database, createOutbox); err != nil {
			return nil, errors.Join(err, r.closeDatabase())
		}
	}
	if r.program, err = c.startProgram(ctx, r, row.through); err != nil {
		return nil, errors.Join(err, r.closeDatabase())
	}
	return r, nil
}

func (r *featureRig) close() error { return errors.Join(r.program.close(), r.closeDatabase()) }

func (r *featureRig) closeDatabase() error {
	if r.database == nil {
		return nil
	}
	return r.database.Close(context.Background())
}

// execute runs a statement, and returns its rows.
func execute(ctx context.Context, database *pgconn.PgConn, statement string, arguments ...[]byte) ([][][]byte, error) {
	result := database.ExecParams(ctx, statement, arguments, nil, nil, nil).Read()
	return result.Rows, result.Err
}

// mean returns the mean cost of several runs.
func (r *featureRig) mean(ctx context.Context, size, runs int) (mean cpuCost, err error) {
	for range runs {
		cost, err := r.measure(ctx, size)
		if err != nil {
			return mean, err
		}
		mean.client += cost.client / time.Duration(runs)
		mean.server += cost.server / time.Duration(runs)
	}
	return mean, nil
}

// measure runs the feature once, and checks the result.
func (r *featureRig) measure(ctx context.Context, size int) (cpuCost, error) {
	ctx, cancel := context.WithTimeout(ctx, featureRunTimeout)
	defer cancel()
	run := &featureRun{routine: cmp.Or(r.feature.routine, r.feature.name), size: size, queue: "q" + rand.Text()[:8]}
	if r.feature.prepare != nil {
		if err := r.feature.prepare(r, ctx, run); err != nil {
			return cpuCost{}, err
		}
	}
	runtime.GC() // the Go and REST programs share this process

	before, beforeErr := r.used()
	sum, err := r.program.do(ctx, run)
	after, afterErr := r.used()
	if err := errors.Join(beforeErr, err, afterErr); err != nil {
		return cpuCost{}, err
	}

	if r.feature.check != nil {
		if sum, err = r.feature.check(r, ctx, run); err != nil {
			return cpuCost{}, err
		}
	}
	if want := size * (size + 1) / 2; sum != want {
		return cpuCost{}, fmt.Errorf("the sum is %d, want %d", sum, want)
	}
	return after.minus(before), r.checkEncryption(ctx)
}

func (r *featureRig) used() (cpuCost, error) {
	program, programErr := r.program.cpu()
	server, serverErr := preciseCPU(r.node.PID())
	return cpuCost{program, server}, errors.Join(programErr, serverErr)
}

// checkEncryption fails if a program has ignored its keys.
func (r *featureRig) checkEncryption(ctx context.Context) error {
	if r.keys == "" {
		return nil
	}
	newest, _, err := r.client.Page(ctx, client.Query{Queue: client.DefaultQueue, States: completed, NewestFirst: true, PageSize: 1})
	if err == nil && (len(newest) == 0 || json.Valid(newest[0].Payload) || json.Valid(newest[0].Result)) {
		return errors.New("the last task is not encrypted")
	}
	return err
}

// fill enqueues the run's tasks.
func (r *featureRig) fill(ctx context.Context, run *featureRun) error {
	_, err := r.client.EnqueueMany(ctx, addends(run.size, client.Queue(run.queue)))
	return err
}

// export enqueues the run's tasks, exports them for each interface, and deletes them.
func (r *featureRig) export(ctx context.Context, run *featureRun) (err error) {
	if err := r.fill(ctx, run); err != nil {
		return err
	}
	if run.exportedJSON, err = restList[json.RawMessage](ctx, newREST(r.node.HTTP), "queue="+run.queue); err != nil {
		return err
	}
	args := []string{"task", "export", "--addr", r.node.API, "--queue", run.queue, "--to", filepath.Join(r.dir, run.queue)}
	if _, err := outputOf(ctx, r.binary, process.Options{Args: args}); err != nil {
		return err
	}
	for task, err := range r.client.List(ctx, client.Query{Queue: run.queue}) {
		if err != nil {
			return err
		}
		run.exported = append(run.exported, task)
	}
	if _, err := r.client.Queues().Purge(ctx, run.queue); err != nil {
		return err
	}
	return whileRunning(ctx, r.node.Process, func() (bool, error) {
		left, err := r.sumPending(ctx, run)
		return left == 0, err
	})
}

func (r *featureRig) fillOutbox(ctx context.Context, run *featureRun) error {
	const insert = `INSERT INTO rowlock_outbox (task)
		SELECT jsonb_build_object('queue', $1::text, 'kind', 'add', 'payload', n) FROM generate_series(1, $2::int) n`
	_, err := execute(ctx, r.database, insert, []byte(run.queue), []byte(strconv.Itoa(run.size)))
	return err
}

// sumOutbox empties the outbox, and returns the sum of its payloads.
func (r *featureRig) sumOutbox(ctx context.Context, _ *featureRun) (int, error) {
	const query = `WITH taken AS (DELETE FROM rowlock_outbox RETURNING task)
		SELECT sum(coalesce(task->>'payload', convert_from(decode(task->>'payload_base64', 'base64'), 'UTF8'))::int) FROM taken`
	rows, err := execute(ctx, r.database, query)
	if err != nil {
		return 0, err
	}
	return strconv.Atoi(string(rows[0][0]))
}

func (r *featureRig) sumPending(ctx context.Context, run *featureRun) (int, error) {
	return sumListed(ctx, r.client, client.Query{Queue: run.queue})
}

func (r *featureRig) sumResults(ctx context.Context, run *featureRun) (int, error) {
	return sumListed(ctx, r.client, client.Query{Queue: run.queue, States: completed})
}

var completed = []client.State{client.Completed}

// sumListed adds up the results of completed tasks, and the payloads of others.
func sumListed(ctx context.Context, c *client.Client, query client.Query) (sum int, err error) {
	for task, err := range c.List(ctx, query) {
		if err != nil {
			return 0, err
		}
		value := task.Payload
		if task.State == client.Completed {
			value = task.Result
		}
		n, err := strconv.Atoi(string(value))
		if err != nil {
			return 0, err
		}
		sum += n
	}
	return sum, nil
}
