package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/prometheus/procfs"

	"github.com/rowlock/rowlock/internal/test/process"
)

const (
	celeryTrialTimeout = 5 * time.Minute
	celeryPoll         = 5 * time.Millisecond
	// celeryRecord is the length of a line in the log of bench/celery/tasks.py, in bytes.
	celeryRecord = 8
)

// celeryBroker is a running server.
type celeryBroker struct {
	url   string
	pid   int
	close func() error
}

func (c *celery) startRowlockBroker(ctx context.Context) (celeryBroker, error) {
	s, err := c.startServer(ctx, "server")
	if err != nil {
		return celeryBroker{}, err
	}
	if err := awaitFeatureLevel(ctx, s.client); err != nil {
		return celeryBroker{}, errors.Join(err, s.close())
	}
	return celeryBroker{url: "rowlock://" + s.node.HTTP, pid: s.node.PID(), close: s.close}, nil
}

func (c *celery) startRedisBroker(ctx context.Context) (celeryBroker, error) {
	redis, addr, err := startRedisServer(ctx, c.dir)
	if err != nil {
		return celeryBroker{}, err
	}
	return celeryBroker{url: "redis://" + addr, pid: redis.PID(), close: redis.Kill}, nil
}

// trial sends tasks to a new broker and then drains them. It adds both measurements to costs.
func (c *celery) trial(ctx context.Context, start func(context.Context) (celeryBroker, error), acksLate bool, costs *celeryCosts) (err error) {
	ctx, cancel := context.WithTimeout(ctx, celeryTrialTimeout)
	defer cancel()
	broker, err := start(ctx)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, broker.close()) }()

	delay, err := c.measure(ctx, broker, acksLate, "-m", "tasks", strconv.Itoa(c.tasks))
	if err != nil {
		return fmt.Errorf("sending: %w", err)
	}
	drain, err := c.measure(ctx, broker, acksLate, "-m", "celery", "--app", "tasks", "worker", "--without-mingle")
	if err != nil {
		return fmt.Errorf("draining: %w", err)
	}

	costs.delay = append(costs.delay, delay)
	if acksLate {
		costs.lateDrain = append(costs.lateDrain, drain)
	} else {
		costs.drain = append(costs.drain, drain)
	}
	return nil
}

// measure runs Python with args until it has logged every task.
func (c *celery) measure(ctx context.Context, broker celeryBroker, acksLate bool, args ...string) (taskCost, error) {
	log, err := os.CreateTemp(c.dir, "log-")
	if err != nil {
		return taskCost{}, err
	}
	defer log.Close()
	python, err := process.Start(c.python, process.Options{Args: args, Env: []string{
		"BENCH_BROKER=" + broker.url,
		"BENCH_ACKS_LATE=" + strconv.FormatBool(acksLate),
		"BENCH_LOG=" + log.Name(),
		"PYTHONPATH=bench/celery:sdk/celery:sdk/python",
		"PYTHONDONTWRITEBYTECODE=", // or every process would compile the SDK
	}})
	if err != nil {
		return taskCost{}, err
	}

	meter := celeryMeter{python: python, brokerPID: broker.pid, log: log}
	cost, err := meter.measure(ctx, c.tasks)
	if err := errors.Join(err, terminate(ctx, python)); err != nil {
		return taskCost{}, err
	}
	text, err := os.ReadFile(log.Name())
	if err != nil {
		return taskCost{}, err
	}
	return cost, checkNoRepeats(string(text))
}

// terminate lets a worker stop its pool, and kills it if ctx ends first.
func terminate(ctx context.Context, python *process.Process) error {
	signalErr := python.Signal(syscall.SIGTERM)
	_, waitErr := python.Wait(ctx)
	return errors.Join(signalErr, waitErr, python.Kill())
}

func checkNoRepeats(log string) error {
	seen := map[string]bool{}
	for number := range strings.FieldsSeq(log) {
		if seen[number] {
			return fmt.Errorf("task %s ran twice", number)
		}
		seen[number] = true
	}
	return nil
}

// celeryMeter observes a producer or a worker from outside.
type celeryMeter struct {
	python    *process.Process
	brokerPID int
	log       *os.File
}

// celeryReading holds the totals at one moment.
type celeryReading struct {
	at        time.Time
	tasks     int
	celeryCPU time.Duration
	brokerCPU time.Duration
}

// measure omits the first tenth of the tasks, which pay for imports and connections.
func (m celeryMeter) measure(ctx context.Context, tasks int) (taskCost, error) {
	if err := m.await(ctx, tasks/10); err != nil {
		return taskCost{}, err
	}
	pids, err := withChildren(m.python.PID())
	if err != nil {
		return taskCost{}, err
	}
	first, err := m.read(pids)
	if err != nil {
		return taskCost{}, err
	}
	if first.tasks > tasks/2 {
		return taskCost{}, errors.New("the tasks finished too quickly to measure: increase -tasks")
	}

	if err := m.await(ctx, tasks); err != nil {
		return taskCost{}, err
	}
	last, err := m.read(pids)
	if err != nil {
		return taskCost{}, err
	}
	count := time.Duration(last.tasks - first.tasks)
	return taskCost{
		elapsed:   last.at.Sub(first.at) / count,
		celeryCPU: (last.celeryCPU - first.celeryCPU) / count,
		brokerCPU: (last.brokerCPU - first.brokerCPU) / count,
	}, nil
}

// await waits until the log has the given number of tasks.
func (m celeryMeter) await(ctx context.Context, tasks int) error {
	for {
		logged, err := m.logged()
		if err != nil || logged >= tasks {
			return err
		}
		select {
		case <-time.After(celeryPoll):
		case <-m.python.Exited():
			return fmt.Errorf("the process exited: %s", m.python.Stderr)
		case <-ctx.Done():
			return fmt.Errorf("after %d tasks: %w", logged, context.Cause(ctx))
		}
	}
}

func (m celeryMeter) logged() (int, error) {
	info, err := m.log.Stat()
	if err != nil {
		return 0, err
	}
	return int(info.Size() / celeryRecord), nil
}

func (m celeryMeter) read(pids []int) (celeryReading, error) {
	tasks, err := m.logged()
	if err != nil {
		return celeryReading{}, err
	}
	reading := celeryReading{at: time.Now(), tasks: tasks}
	for _, pid := range pids {
		used, err := preciseCPU(pid)
		if err != nil {
			return celeryReading{}, err
		}
		reading.celeryCPU += used
	}
	reading.brokerCPU, err = preciseCPU(m.brokerPID)
	return reading, err
}

// withChildren returns the IDs of a process and its children.
func withChildren(parent int) ([]int, error) {
	all, err := procfs.AllProcs()
	if err != nil {
		return nil, err
	}
	pids := []int{parent}
	for _, candidate := range all {
		// Other processes may have exited since the listing.
		stat, err := candidate.Stat()
		if err == nil && stat.PPID == parent {
			pids = append(pids, candidate.PID)
		}
	}
	return pids, nil
}
