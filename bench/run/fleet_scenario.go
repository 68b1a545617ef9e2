package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"sync"
	"time"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/internal/base/sleep"
	"github.com/rowlock/rowlock/internal/loadgen"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
)

const (
	// fleetSettling lets the server finish the checkpoints of a scenario's setup.
	fleetSettling = 2 * time.Second
	// fleetRest covers two of the server's samples of waiting runs, and a heartbeat of each worker.
	fleetRest = 10 * time.Second
	// strayKind is a kind that no worker takes.
	strayKind = "stray"
)

// fleetScenarios are described in bench/METHOD.md.
var fleetScenarios = []fleetScenario{
	{"queues", []fleetFigure{
		{"CPU seconds of a scrape", 0.5, true},
		{"CPU seconds of `rowlock doctor`", 3, true},
	}, (*fleetRig).waitingQueues},
	{"runs", []fleetFigure{
		{"cores at rest", 0.4, true},
		{"cores with one paused worker", 0.4, true},
		{"p99 of an enqueue meanwhile, ms", 100, false},
		{"seconds of a scrape", 5, true},
	}, (*fleetRig).waitingRuns},
	{"connections", []fleetFigure{
		{"heap, MiB", 260, true},
		{"heap per connection, KiB", 0, false},
	}, (*fleetRig).idleConnections},
	{"idle", []fleetFigure{
		{"cores at rest", 0, true},
		{"heap per worker, KiB", 0, false},
	}, (*fleetRig).idleWorkers},
	{"limits", []fleetFigure{
		{"CPU per task, ms", 2, false},
	}, (*fleetRig).queuesAtTheirLimit},
	{"strays", []fleetFigure{
		{"CPU per task, ms", 0, false},
		{"the same beside a stray task", 0, false},
		{"cores at rest, with a stray task in each queue", 0, true},
	}, (*fleetRig).strayTasks},
	{"timers", []fleetFigure{
		{"seconds by which another queue's timer is late", 0, false},
		{"CPU seconds until all tasks have run", 0, true},
	}, (*fleetRig).burstOfTimers},
}

// inOwnQueue puts each task in a queue of its own.
func inOwnQueue(i int) []client.Option { return []client.Option{client.Queue(queueName(i))} }

// manyQueues is about two queues per worker, which stays below the server's limit.
func (r *fleetRig) manyQueues() int { return r.workers * 999 / 500 }

func (r *fleetRig) rest() error { return sleep.For(r.ctx, fleetRest) }

// waitingQueues measures monitoring while every queue has a task that lacks a worker.
func (r *fleetRig) waitingQueues() ([]float64, error) {
	if err := r.backlog(r.manyQueues(), kind, inOwnQueue); err != nil {
		return nil, err
	}
	if _, err := r.addBare(r.workers, bareFleet{queues: []string{"a", "b", "c", "d", "e"}, slots: 4}); err != nil {
		return nil, err
	}
	if err := sleep.For(r.ctx, fleetSettling); err != nil {
		return nil, err
	}

	scrapes := make([]float64, 3)
	for i := range scrapes {
		var err error
		if scrapes[i], err = r.cpu(r.scrape); err != nil {
			return nil, err
		}
	}
	doctor, err := r.cpu(r.doctor)
	return []float64{median(scrapes), doctor}, err
}

// waitingRuns measures a server in which each worker runs one schedule's task, and 19 others wait.
func (r *fleetRig) waitingRuns() ([]float64, error) {
	if err := r.addEach(addRun, 20*r.workers); err != nil {
		return nil, err
	}
	hold := func() time.Duration { return time.Hour }
	workers, err := r.addBare(r.workers, bareFleet{queues: []string{queue}, slots: 1, takes: hold})
	if err != nil {
		return nil, err
	}
	if err := sleep.For(r.ctx, fleetSettling); err != nil {
		return nil, err
	}
	resting, err := r.cores(r.rest)
	if err != nil {
		return nil, err
	}

	workers[0].send(&pb.WorkRequest{PausedReason: new("its endpoint is down")})
	var latencies []time.Duration
	paused, err := r.cores(func() (err error) {
		latencies, err = r.bystander()
		return err
	})
	if err != nil {
		return nil, err
	}

	start := time.Now()
	err = r.scrape()
	return []float64{resting, paused, loadgen.PercentilesOf(latencies).P99, time.Since(start).Seconds()}, err
}

// addRun adds a schedule with one unfinished run.
func addRun(p *population, i int) error {
	name := fmt.Sprint("yearly-", i)
	schedules := p.server.client.Schedules()
	options := client.TaskOptions(client.Queue(queue))
	if _, err := schedules.Put(p.ctx, name, "@yearly", client.Raw(kind, nil), options); err != nil {
		return err
	}
	_, err := schedules.Trigger(p.ctx, name)
	return err
}

// bystander enqueues 20 tasks per second in a queue of its own, and returns their latencies.
func (r *fleetRig) bystander() (latencies []time.Duration, err error) {
	const rate = 20
	var mu sync.Mutex
	g := generator{client: r.server.client, options: inOneQueue("bystander")}
	more := func(n int64) bool { return float64(n) < rate*fleetRest.Seconds() }
	err = g.offer(r.ctx, time.Now(), rate, more, func(took time.Duration) {
		mu.Lock()
		defer mu.Unlock()
		latencies = append(latencies, took)
	})
	return latencies, err
}

func inOneQueue(name string) func(int64) []client.Option {
	return func(int64) []client.Option { return []client.Option{client.Queue(name)} }
}

// heapGrowth returns the heap after add in MiB, and its growth per worker in KiB.
func (r *fleetRig) heapGrowth(add func(*population, int) error) (heap, each float64, err error) {
	before, err := r.heap()
	if err != nil {
		return 0, 0, err
	}
	if err := errors.Join(r.addEach(add, r.workers), sleep.For(r.ctx, fleetSettling)); err != nil {
		return 0, 0, err
	}
	heap, err = r.heap()
	return heap, 1024 * (heap - before) / float64(r.workers), err
}

// idleConnections measures gRPC connections that have sent no request.
func (r *fleetRig) idleConnections() ([]float64, error) {
	const preface = "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n" + "\x00\x00\x00\x04\x00\x00\x00\x00\x00" // and empty settings
	heap, each, err := r.heapGrowth(func(p *population, _ int) error {
		conn, err := new(net.Dialer).DialContext(p.ctx, "tcp", p.server.node.API)
		if err != nil {
			return err
		}
		context.AfterFunc(p.ctx, func() { _ = conn.Close() })
		if _, err := conn.Write([]byte(preface)); err != nil {
			return err
		}
		_, err = conn.Read(make([]byte, 100))
		return err
	})
	return []float64{heap, each}, err
}

// idleWorkers measures workers of the Go SDK, each with its own connection.
func (r *fleetRig) idleWorkers() ([]float64, error) {
	_, each, err := r.heapGrowth((*population).addWorker)
	if err != nil {
		return nil, err
	}
	cores, err := r.cores(r.rest)
	return []float64{cores, each}, err
}

// queuesAtTheirLimit measures workers on a pattern, whose queues each run one task at a time.
func (r *fleetRig) queuesAtTheirLimit() ([]float64, error) {
	const tasksPerQueue = 4
	queues := r.workers / 5
	limit := func(p *population, i int) error {
		_, err := p.server.client.Queues().Set(p.ctx, queueName(i), client.QueueSettings{MaxRunning: 1}, "max_running")
		return err
	}
	if err := r.addEach(limit, queues); err != nil {
		return nil, err
	}
	takes := func() time.Duration { return time.Second + rand.N(2*time.Second) }
	if _, err := r.addBare(r.workers/10, bareFleet{queues: []string{queue + "-*"}, slots: 4, takes: takes}); err != nil {
		return nil, err
	}

	tasks := tasksPerQueue * queues
	seconds, err := r.cpu(func() error {
		if err := r.backlog(tasks, kind, func(i int) []client.Option { return inOwnQueue(i % queues) }); err != nil {
			return err
		}
		return r.awaitSucceeded(int64(tasks))
	})
	return []float64{1000 * seconds / float64(tasks)}, err
}

// strayTasks measures idle workers on a pattern while tasks wait that none of them takes.
func (r *fleetRig) strayTasks() (figures []float64, err error) {
	if _, err := r.addBare(r.workers, bareFleet{queues: []string{queue + "-*"}, slots: 4}); err != nil {
		return nil, err
	}
	for strays := range 2 {
		if err := errors.Join(r.backlog(strays, strayKind, inOwnQueue), sleep.For(r.ctx, fleetSettling/2)); err != nil {
			return nil, err
		}
		c, err := r.load(immediate, 500, 3*time.Second)
		if err != nil {
			return nil, err
		}
		figures = append(figures, c.micros/1000)
	}

	if err := errors.Join(r.backlog(r.manyQueues(), strayKind, inOwnQueue), sleep.For(r.ctx, fleetSettling)); err != nil {
		return nil, err
	}
	cores, err := r.cores(r.rest)
	return append(figures, cores), err
}

// burstOfTimers makes 200 tasks per worker due at once, and a task of another queue just after them.
func (r *fleetRig) burstOfTimers() ([]float64, error) {
	const enqueuedPerSecond = 50_000 // a low estimate, so that all tasks exist before they are due
	tasks := 200 * r.workers
	due := time.Now().Add(fleetSettling + time.Duration(tasks)*time.Second/enqueuedPerSecond)
	options := []client.Option{client.Queue(queue), client.RunAt(due)}
	if err := r.backlog(tasks, kind, func(int) []client.Option { return options }); err != nil {
		return nil, err
	}
	if _, err := r.addBare(50, bareFleet{queues: []string{queue, "other"}, slots: 256}); err != nil {
		return nil, err
	}

	due = due.Add(time.Millisecond)
	receipt, err := r.server.client.Enqueue(r.ctx, client.Raw(kind, nil), client.Queue("other"), client.RunAt(due))
	if err != nil {
		return nil, err
	}
	if time.Now().After(due) {
		return nil, errors.New("the tasks came due before all were enqueued")
	}

	var late time.Duration
	seconds, err := r.cpu(func() error {
		if _, err := r.server.client.Wait(r.ctx, receipt.ID); err != nil {
			return err
		}
		late = time.Since(due)
		return r.awaitSucceeded(int64(tasks))
	})
	return []float64{late.Seconds(), seconds}, err
}
