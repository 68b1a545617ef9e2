package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/rowlock/rowlock/bench/internal/page"
	"github.com/rowlock/rowlock/internal/test/process"
)

// The bounds of -tasks. The log has seven digits for a task's number.
const (
	minCeleryTasks = 100
	maxCeleryTasks = 9_999_999
)

// celery compares Rowlock and a Redis that fsyncs every write as the brokers of one Celery
// application.
type celery struct {
	workspace
	page   string
	python string
	rounds int
	tasks  int
}

// celeryCosts holds the measurements of one broker.
type celeryCosts struct {
	delay     []taskCost
	drain     []taskCost
	lateDrain []taskCost // with task_acks_late
}

// taskCost is the mean cost of a task in one measurement.
type taskCost struct {
	elapsed   time.Duration
	celeryCPU time.Duration
	brokerCPU time.Duration
}

func (c *celery) defineFlags(flags *flag.FlagSet) {
	c.workspace.defineFlags(flags)
	flags.StringVar(&c.page, "page", "", "write the results to this Markdown file")
	flags.StringVar(&c.python, "python", "python3", "Python interpreter that has Celery, redis-py and the SDK's dependencies")
	flags.IntVar(&c.rounds, "rounds", 3, "number of rounds, of which the medians are shown")
	flags.IntVar(&c.tasks, "tasks", 1000, "number of tasks in each measurement")
}

func (c *celery) run(ctx context.Context) error {
	if c.rounds < 1 {
		return errors.New("-rounds must be positive")
	}
	if c.tasks < minCeleryTasks || c.tasks > maxCeleryTasks {
		return fmt.Errorf("-tasks must be between %d and %d", minCeleryTasks, maxCeleryTasks)
	}
	if c.page != "" {
		if err := page.Check(c.page, "celery"); err != nil {
			return err
		}
	}
	return c.inTempDir(ctx, c.tabulate)
}

func (c *celery) tabulate(ctx context.Context) error {
	heading, err := c.heading(ctx)
	if err != nil {
		return err
	}

	var ours, theirs celeryCosts
	for round := range c.rounds {
		fmt.Fprintf(os.Stderr, "round %d of %d\n", round+1, c.rounds)
		for _, acksLate := range []bool{false, true} {
			if err := c.trial(ctx, c.startRowlockBroker, acksLate, &ours); err != nil {
				return fmt.Errorf("with Rowlock: %w", err)
			}
			if err := c.trial(ctx, c.startRedisBroker, acksLate, &theirs); err != nil {
				return fmt.Errorf("with Redis: %w", err)
			}
		}
	}

	text := heading + celeryTable(ours, theirs)
	fmt.Print(text)
	if c.page == "" {
		return nil
	}
	return page.Replace(c.page, "celery", text)
}

// heading describes the run. It fails if Celery or Redis is missing.
func (c *celery) heading(ctx context.Context) (string, error) {
	const script = `import celery, platform, redis; print(celery.__version__, "on Python", platform.python_version())`
	celeryVersion, err := outputOf(ctx, c.python, process.Options{Args: []string{"-c", script}})
	if err != nil {
		return "", err
	}
	banner, err := outputOf(ctx, "redis-server", process.Options{Args: []string{"--version"}})
	if err != nil {
		return "", err
	}
	_, redisVersion, _ := strings.Cut(banner, "v=")
	redisVersion, _, _ = strings.Cut(redisVersion, " ")

	return fmt.Sprintf("The versions are Celery %s and Redis %s. %s\n\n",
		strings.TrimSpace(celeryVersion), redisVersion, roundsNote(c.rounds)), nil
}

func celeryTable(ours, theirs celeryCosts) string {
	return "| | Rowlock | Redis | ratio | Celery's CPU per task, with Rowlock | with Redis | Rowlock's CPU per task | Redis's |\n" +
		"|---|---:|---:|---:|---:|---:|---:|---:|\n" +
		celeryRow("`delay()`, one caller", ours.delay, theirs.delay) +
		celeryRow("Drain", ours.drain, theirs.drain) +
		celeryRow("Drain with `acks_late`", ours.lateDrain, theirs.lateDrain)
}

func celeryRow(name string, ourCosts, theirCosts []taskCost) string {
	ours := medianCost(ourCosts)
	theirs := medianCost(theirCosts)
	ourRate := 1 / ours.elapsed.Seconds()
	theirRate := 1 / theirs.elapsed.Seconds()
	return fmt.Sprintf("| %s | %.0f/s | %.0f/s | %.2f | %d µs | %d µs | %d µs | %d µs |\n",
		name, ourRate, theirRate, ourRate/theirRate,
		ours.celeryCPU.Microseconds(), theirs.celeryCPU.Microseconds(),
		ours.brokerCPU.Microseconds(), theirs.brokerCPU.Microseconds())
}

// medianCost returns the median of each field.
func medianCost(costs []taskCost) taskCost {
	var elapsed, celeryCPU, brokerCPU []float64
	for _, cost := range costs {
		elapsed = append(elapsed, float64(cost.elapsed))
		celeryCPU = append(celeryCPU, float64(cost.celeryCPU))
		brokerCPU = append(brokerCPU, float64(cost.brokerCPU))
	}
	return taskCost{
		elapsed:   time.Duration(median(elapsed)),
		celeryCPU: time.Duration(median(celeryCPU)),
		brokerCPU: time.Duration(median(brokerCPU)),
	}
}
