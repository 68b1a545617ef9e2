package main

import (
	"bytes"
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"sync"
	"time"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/worker"
)

const (
	bulkCalls    = 4
	bulkCallTime = 50 * time.Millisecond
)

// bulkService is an HTTP server on loopback that receives lists of numbers. A call takes the same
// time for any length.
type bulkService struct {
	server  *httptest.Server
	running chan struct{}

	mu       sync.Mutex  // guards received
	received map[int]int // how often each number has arrived
}

func startBulkService() *bulkService {
	s := &bulkService{running: make(chan struct{}, bulkCalls), received: map[int]int{}}
	s.server = httptest.NewServer(http.HandlerFunc(s.respond))
	return s
}

func (s *bulkService) respond(w http.ResponseWriter, request *http.Request) {
	var numbers []int
	if err := json.NewDecoder(request.Body).Decode(&numbers); err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	s.running <- struct{}{}
	time.Sleep(bulkCallTime)
	<-s.running

	s.mu.Lock()
	defer s.mu.Unlock()
	for _, number := range numbers {
		s.received[number]++
	}
}

// check returns an error unless the number of each task has arrived exactly once.
func (s *bulkService) check(tasks int) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	for number := range tasks {
		if times := s.received[number]; times != 1 {
			return fmt.Errorf("the service received the number %d %d times", number, times)
		}
	}
	return nil
}

// record is a task that sends its number to a bulkService.
type record struct {
	Number int `json:"number"`
}

func (record) Kind() string { return "record" }

// combineWorker is the Go worker of the benchmark of combined calls. Like the workers in
// bench/peers/sdks, it has BENCH_SLOTS slots, and sends up to BENCH_SIZE numbers in each call to
// BENCH_SERVICE. With a size of 0, it does not use Combine.
type combineWorker struct{}

func (combineWorker) defineFlags(*flag.FlagSet) {}

func (combineWorker) run(ctx context.Context) error {
	slots, err := intVariable("BENCH_SLOTS")
	if err != nil {
		return err
	}
	size, err := intVariable("BENCH_SIZE")
	if err != nil {
		return err
	}
	sendOne := func(ctx context.Context, number int) error { return sendNumbers(ctx, []int{number}) }
	if size > 0 {
		sendOne = worker.CombineExec(worker.CombineConfig[int]{Size: size}, sendNumbers)
	}

	c, err := client.FromEnv()
	if err != nil {
		return err
	}
	defer c.Close()
	w, err := worker.New(c, worker.Config{Concurrency: slots})
	if err != nil {
		return err
	}
	worker.Handle(w, func(ctx context.Context, t *worker.Task[record]) error { return sendOne(ctx, t.Args.Number) })
	return w.Run(ctx)
}

func sendNumbers(ctx context.Context, numbers []int) error {
	body, err := json.Marshal(numbers)
	if err != nil {
		return err
	}
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, os.Getenv("BENCH_SERVICE"), bytes.NewReader(body))
	if err != nil {
		return err
	}
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		return fmt.Errorf("the service responded with %s", response.Status)
	}
	return nil
}
