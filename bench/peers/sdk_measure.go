package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"
)

// The scripts in the sdks directory take one of these commands:
//
//	version          print the versions of the library and the interpreter
//	enqueue SECONDS  enqueue one task after another, and print the rate
//	fill COUNT       enqueue tasks numbered from 0, in batches where the library has them
//
// Every handler appends its task's number to the file $BENCH_LOG, so that workers of any number of processes are timed in the same way.
const (
	logRecord = 8 // bytes
	logPoll   = 2 * time.Millisecond
)

// trial is one workload of one contender, with a queue of its own.
type trial struct {
	interpreter, dir, log string
	env                   []string
}

// add starts a contender's server and measures every workload once.
func (r *sdkResults) add(ctx context.Context, c config, index int) (err error) {
	h, err := newHost(c)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, h.close()) }()
	interpreter, err := r.installed(c)
	if err != nil {
		return err
	}
	contender := r.contenders[index]
	addr, server, err := contender.serve(ctx, h)
	if err != nil {
		return err
	}
	for i, w := range r.workloads {
		t := trial{interpreter: interpreter, dir: c.scripts, log: filepath.Join(h.dir, fmt.Sprintf("handled-%d", i))}
		t.env = append(slices.DeleteFunc(os.Environ(), func(variable string) bool { return strings.HasPrefix(variable, "ROWLOCK_") }),
			"PYTHONPATH=../../../sdk/python", "ROWLOCK_URL=http://"+addr, "BENCH_ADDR="+addr, "BENCH_LOG="+t.log,
			fmt.Sprintf("BENCH_QUEUE=bench%d", i), fmt.Sprint("BENCH_CPU_SECONDS=", w.cpu.Seconds()))
		if err := os.WriteFile(t.log, nil, 0o600); err != nil {
			return err
		}
		if r.versions[index] == "" {
			library, err := t.output(ctx, contender.script, "version")
			if err != nil {
				return err
			}
			r.versions[index] = library + " and " + server
		}
		rate, err := t.measure(ctx, c, contender, w, w.backlog[index])
		if err != nil {
			return fmt.Errorf("%s: %w", w.name, err)
		}
		r.rates[i][index] = append(r.rates[i][index], rate)
	}
	return nil
}

// installed returns the path of the interpreter, or a missingError.
func (l *language) installed(c config) (string, error) {
	const install = "bench/peers/sdks/install"
	for _, file := range l.needs {
		if _, err := os.Stat(filepath.Join(c.scripts, file)); err != nil {
			return "", &missingError{filepath.Join(c.scripts, file), install}
		}
	}
	path, err := exec.LookPath(l.interpreter)
	if err != nil {
		return "", &missingError{l.interpreter, install}
	}
	return filepath.Abs(path)
}

func (t *trial) command(ctx context.Context, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, t.interpreter, args...)
	cmd.Dir, cmd.Env = t.dir, t.env
	return cmd
}

func (t *trial) output(ctx context.Context, args ...string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, readyTime)
	defer cancel()
	var stderr bytes.Buffer
	cmd := t.command(ctx, args...)
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("%s: %w: %s", strings.Join(args, " "), err, stderr.Bytes())
	}
	return strings.TrimSpace(string(out)), nil
}

// measure returns tasks per second.
func (t *trial) measure(ctx context.Context, c config, library contender, w workload, backlog int) (rate float64, err error) {
	if backlog == 0 {
		out, err := t.output(ctx, library.script, "enqueue", fmt.Sprint(c.each.Seconds()))
		if err != nil {
			return 0, err
		}
		return strconv.ParseFloat(out, 64)
	}
	backlog = max(int(float64(backlog)*c.each.Seconds()/defaultTime.Seconds()), 10)
	if _, err := t.output(ctx, library.script, "fill", strconv.Itoa(backlog)); err != nil {
		return 0, err
	}
	worker, err := newHost(c)
	if err != nil {
		return 0, err
	}
	defer func() { err = errors.Join(err, worker.close()) }()
	if err := worker.run(t.command(ctx, library.worker(w)...), syscall.SIGKILL); err != nil {
		return 0, err
	}
	if rate, err = t.drainRate(ctx, worker.servers[0], backlog, c.each); err != nil {
		return 0, err
	}
	return rate, t.checkDuplicates()
}

// drainRate times a worker from its first task until it has run the backlog, or until the limit.
func (t *trial) drainRate(ctx context.Context, worker *server, backlog int, limit time.Duration) (float64, error) {
	tick, deadline := time.NewTicker(logPoll), time.After(readyTime)
	defer tick.Stop()
	var start time.Time
	for first := 0; ; {
		select {
		case <-tick.C:
		case <-worker.exited:
			return 0, fmt.Errorf("the worker exited: %s", worker.tail())
		case <-deadline:
			return 0, fmt.Errorf("the worker made no progress: %s", worker.tail())
		case <-ctx.Done():
			return 0, ctx.Err()
		}
		info, err := os.Stat(t.log)
		if err != nil {
			return 0, err
		}
		switch done := int(info.Size() / logRecord); {
		case first == 0 && done >= backlog:
			return 0, errors.New("the backlog was drained too quickly to measure: increase -time")
		case first == 0:
			first, start = done, time.Now()
		case done > first && (done >= backlog || time.Since(start) >= limit):
			return float64(done-first) / time.Since(start).Seconds(), nil
		}
	}
}

func (t *trial) checkDuplicates() error {
	text, err := os.ReadFile(t.log)
	if err != nil {
		return err
	}
	seen := map[string]bool{}
	for _, number := range strings.Fields(string(text[:len(text)/logRecord*logRecord])) {
		if seen[number] {
			return fmt.Errorf("task %s ran twice", number)
		}
		seen[number] = true
	}
	return nil
}
