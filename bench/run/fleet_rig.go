package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"os/exec"
	"regexp"
	"strconv"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/internal/base/sleep"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
)

const (
	// streamsPerConn is how many bare workers share a connection.
	streamsPerConn = 500
	// bareHeartbeat is the mean time between the messages of an idle bare worker, as in the SDKs.
	bareHeartbeat = 7500 * time.Millisecond
	// enqueueBatch is the number of tasks per request with which a backlog is built.
	enqueueBatch = 2000
)

// fleetRig is a server with the workers of one scenario.
type fleetRig struct {
	*population
	binary  string
	workers int // the size of the fleet, from which the scenario derives its other sizes
}

// bareFleet describes bare workers: streams without the SDK, which share connections so that
// thousands of them leave the processors to the server.
type bareFleet struct {
	queues []string
	slots  uint32
	// takes returns how long the next task runs. If it is nil, tasks complete at once.
	takes func() time.Duration
}

// bareWorker is the stream of a bare worker.
type bareWorker struct {
	mu     sync.Mutex // guards sending
	stream pb.WorkerService_WorkClient
}

// send ignores errors, because the receiver reports a broken stream.
func (w *bareWorker) send(request *pb.WorkRequest) {
	w.mu.Lock()
	defer w.mu.Unlock()
	_ = w.stream.Send(request)
}

// addBare connects n bare workers, which each take the benchmark's kind and 50 others.
func (r *fleetRig) addBare(n int, f bareFleet) ([]*bareWorker, error) {
	var services []pb.WorkerServiceClient
	for i := 0; i < n; i += streamsPerConn {
		conn, err := grpc.NewClient(r.server.node.API, grpc.WithTransportCredentials(insecure.NewCredentials()))
		if err != nil {
			return nil, err
		}
		context.AfterFunc(r.ctx, func() { _ = conn.Close() })
		services = append(services, pb.NewWorkerServiceClient(conn))
	}

	var kinds []string
	for i := range 50 {
		kinds = append(kinds, fmt.Sprint("other-", i))
	}
	kinds = append(kinds, kind)
	var queues []*pb.QueueWeight
	for _, name := range f.queues {
		queues = append(queues, &pb.QueueWeight{Queue: name})
	}

	all := make([]*bareWorker, n)
	return all, r.addEach(func(_ *population, i int) error {
		stream, err := services[i/streamsPerConn].Work(r.ctx)
		if err != nil {
			return err
		}
		w := &bareWorker{stream: stream}
		info := &pb.WorkerInfo{WorkerId: fmt.Sprint("worker-", i), Queues: queues, Kinds: kinds}
		w.send(&pb.WorkRequest{Hello: &pb.Hello{Worker: info}, Capacity: &f.slots})
		all[i] = w
		if err := r.receive(w, f); err != nil { // the welcome
			return err
		}

		r.running.Go(func() {
			for sleep.For(r.ctx, bareHeartbeat/2+rand.N(bareHeartbeat)) == nil {
				w.send(&pb.WorkRequest{}) // any message renews the session
			}
		})
		r.running.Go(func() {
			for r.ctx.Err() == nil {
				if err := r.receive(w, f); err != nil {
					r.cancel(err)
				}
			}
		})
		return nil
	}, n)
}

// receive runs the tasks of a bare worker's next message.
func (r *fleetRig) receive(w *bareWorker, f bareFleet) error {
	response, err := w.stream.Recv()
	if err != nil {
		return fmt.Errorf("a worker's stream ended: %w", err)
	}

	complete := func(tasks ...*pb.LeasedTask) {
		request := &pb.WorkRequest{}
		for _, t := range tasks {
			outcome := &pb.Outcome{TaskId: t.GetId(), Token: t.GetToken(), Result: &pb.Outcome_Completed{}}
			request.Outcomes = append(request.Outcomes, outcome)
		}
		w.send(request)
		r.succeeded.Add(int64(len(tasks)))
	}

	tasks := response.GetTasks()
	if f.takes == nil && len(tasks) > 0 {
		complete(tasks...)
		return nil
	}
	for _, t := range tasks {
		time.AfterFunc(f.takes(), func() { complete(t) })
	}
	return nil
}

// backlog enqueues n tasks without payloads.
func (r *fleetRig) backlog(n int, taskKind string, options func(i int) []client.Option) error {
	for from := 0; from < n; from += enqueueBatch {
		var tasks []client.NewTask
		for i := from; i < min(from+enqueueBatch, n); i++ {
			tasks = append(tasks, client.NewTask{Args: client.Raw(taskKind, nil), Options: options(i)})
		}
		if _, err := r.server.client.EnqueueMany(r.ctx, tasks); err != nil {
			return err
		}
	}
	return nil
}

// cpu returns the server's CPU seconds during fn.
func (r *fleetRig) cpu(fn func() error) (float64, error) {
	before, err := preciseCPU(r.server.node.PID())
	if err != nil {
		return 0, err
	}
	if err := fn(); err != nil {
		return 0, err
	}
	after, err := preciseCPU(r.server.node.PID())
	return (after - before).Seconds(), err
}

// cores returns how many cores the server uses, on average, during fn.
func (r *fleetRig) cores(fn func() error) (float64, error) {
	start := time.Now()
	seconds, err := r.cpu(fn)
	return seconds / time.Since(start).Seconds(), err
}

// get requests a path from the server's HTTP port.
func (r *fleetRig) get(path string) ([]byte, error) {
	request, err := http.NewRequestWithContext(r.ctx, http.MethodGet, "http://"+r.server.node.HTTP+path, nil)
	if err != nil {
		return nil, err
	}
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return nil, err
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("GET %s: %s", path, response.Status)
	}
	return io.ReadAll(response.Body)
}

func (r *fleetRig) scrape() error {
	_, err := r.get("/metrics")
	return err
}

// doctor runs `rowlock doctor`. Its exit code is ignored, because the scenarios have findings.
func (r *fleetRig) doctor() error {
	output, err := exec.CommandContext(r.ctx, r.binary, "doctor", "--addr", r.server.node.API).CombinedOutput()
	if !reportsQueues.Match(output) {
		return errors.Join(fmt.Errorf("doctor did not report the waiting queues: %s", output), err)
	}
	return nil
}

var (
	reportsQueues = regexp.MustCompile(`no worker`)
	heapLine      = regexp.MustCompile(`# HeapAlloc = (\d+)`)
)

// heap returns the server's live heap in MiB.
func (r *fleetRig) heap() (float64, error) {
	profile, err := r.get("/debug/pprof/heap?gc=1&debug=1")
	if err != nil {
		return 0, err
	}
	match := heapLine.FindSubmatch(profile)
	if match == nil {
		return 0, errors.New("the heap profile has no HeapAlloc")
	}
	bytes, err := strconv.ParseFloat(string(match[1]), 64)
	return bytes / (1 << 20), err
}
