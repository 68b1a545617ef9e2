package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"slices"
	"strconv"
	"time"

	"golang.org/x/sync/errgroup"
)

// restPage is the number of tasks that the REST program lists or imports in a request.
const restPage = 1000

type object = map[string]any

// restProgram uses the HTTP API without an SDK, in this process.
type restProgram struct{ base string }

func newREST(addr string) restProgram { return restProgram{"http://" + addr + "/v1/"} }

func (restProgram) cpu() (time.Duration, error) { return preciseCPU(os.Getpid()) }

func (restProgram) close() error {
	http.DefaultClient.CloseIdleConnections()
	return nil
}

// call sends a POST request, or a GET request if body is nil.
func (p restProgram) call(ctx context.Context, path string, body, answer any) (err error) {
	method := http.MethodGet
	var text []byte
	if body != nil {
		method = http.MethodPost
		if text, err = json.Marshal(body); err != nil {
			return err
		}
	}
	request, err := http.NewRequestWithContext(ctx, method, p.base+path, bytes.NewReader(text))
	if err != nil {
		return err
	}
	request.Header.Set("Content-Type", "application/json")
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return err
	}
	text, err = io.ReadAll(response.Body)
	if err := errors.Join(err, response.Body.Close()); err != nil {
		return err
	}
	if response.StatusCode != http.StatusOK {
		return fmt.Errorf("%s %s: %s", method, path, text)
	}
	return json.Unmarshal(text, &answer)
}

func (p restProgram) do(ctx context.Context, run *featureRun) (sum int, err error) {
	switch run.routine {
	case "lists":
		return p.sumListed(ctx, "queue="+run.queue)
	case "loads":
		_, err := p.enqueue(ctx, restAddends(run.size, "queue", run.queue)...)
		return 0, err
	case "imports":
		for tasks := range slices.Chunk(run.exportedJSON, restPage) {
			if err := p.call(ctx, "tasks:import", object{"tasks": tasks}, nil); err != nil {
				return 0, err
			}
		}
		return 0, nil
	}

	group, ctx := errgroup.WithContext(ctx)
	working, stop := context.WithCancel(ctx)
	group.Go(func() error { return p.work(ctx, working) })
	group.Go(func() (err error) {
		defer stop()
		sum, err = p.doWithWorker(ctx, run)
		return err
	})
	err = group.Wait()
	return sum, err
}

func (p restProgram) doWithWorker(ctx context.Context, run *featureRun) (int, error) {
	switch run.routine {
	case "workflows":
		return p.workflows(ctx, run.size)
	case "batches":
		return p.batches(ctx, run.size)
	case "steps":
		return p.sumResults(ctx, restTask(stepCount(run.size)))
	case "children":
		return p.sumResults(ctx, restTask(childCount(run.size)))
	case "waits":
		return p.sumResults(ctx, restAddends(run.size, "delay_seconds", waitDelay.Seconds())...)
	case "large":
		return p.sumResults(ctx, restTask(newRecords(run.size)))
	}
	return 0, fmt.Errorf("no routine %q", run.routine)
}

func restTask(args interface{ Kind() string }) object {
	return object{"queue": "default", "kind": args.Kind(), "payload_json": args}
}

func restAddends(size int, field string, value any) []object {
	return eachNumber(size, func(n int) object {
		task := restTask(addend(n))
		task[field] = value
		return task
	})
}

func (p restProgram) enqueue(ctx context.Context, tasks ...object) (ids []string, err error) {
	for part := range slices.Chunk(tasks, 10*restPage) {
		var answer struct {
			Results []struct {
				ID string `json:"task_id"`
			}
		}
		if err := p.call(ctx, "tasks", object{"tasks": part}, &answer); err != nil {
			return nil, err
		}
		for _, result := range answer.Results {
			ids = append(ids, result.ID)
		}
	}
	return ids, nil
}

func (p restProgram) sumResults(ctx context.Context, tasks ...object) (int, error) {
	ids, err := p.enqueue(ctx, tasks...)
	if err != nil {
		return 0, err
	}
	return sumConcurrently(ctx, ids, p.result)
}

// result waits for a task, and returns its number or the sum of its records.
func (p restProgram) result(ctx context.Context, id string) (int, error) {
	var answer struct {
		Done bool
		Task struct {
			Kind   string
			Result []byte
		}
	}
	for !answer.Done {
		if err := p.call(ctx, "tasks/"+id+":wait?wait_seconds=30", nil, &answer); err != nil {
			return 0, err
		}
	}
	if answer.Task.Kind != "echo" {
		return strconv.Atoi(string(answer.Task.Result))
	}
	var items lineItems
	err := json.Unmarshal(answer.Task.Result, &items)
	return items.sum(), err
}

func restList[T any](ctx context.Context, p restProgram, query string) (tasks []T, err error) {
	for cursor := ""; ; {
		var answer struct {
			Tasks []T
			Next  string `json:"next_cursor"`
		}
		if err := p.call(ctx, fmt.Sprintf("tasks?%s&limit=%d&cursor=%s", query, restPage, url.QueryEscape(cursor)), nil, &answer); err != nil {
			return nil, err
		}
		tasks = append(tasks, answer.Tasks...)
		if cursor = answer.Next; cursor == "" {
			return tasks, nil
		}
	}
}

// sumListed adds up the results of completed tasks, and the payloads of others.
func (p restProgram) sumListed(ctx context.Context, query string) (sum int, err error) {
	tasks, err := restList[struct {
		State           string
		Payload, Result []byte
	}](ctx, p, query)
	for _, task := range tasks {
		if task.State == "completed" {
			task.Payload = task.Result
		}
		sum += numberIn(task.Payload)
	}
	return sum, err
}

// numberIn returns 0 for anything but a number, which makes the run's sum wrong.
func numberIn(value []byte) int {
	n, _ := strconv.Atoi(string(value))
	return n
}

func (p restProgram) workflows(ctx context.Context, size int) (int, error) {
	tasks := eachNumber(size, func(n int) object {
		task := restTask(addend(n))
		task["ref"] = strconv.Itoa(n)
		if n > 1 {
			task["dependencies"] = []object{{"ref": strconv.Itoa(n - 1)}}
		}
		return task
	})
	var answer struct {
		IDs map[string]string `json:"task_ids"`
	}
	if err := p.call(ctx, "workflows", object{"tasks": tasks}, &answer); err != nil {
		return 0, err
	}
	return p.result(ctx, answer.IDs[strconv.Itoa(size)])
}

func (p restProgram) batches(ctx context.Context, size int) (int, error) {
	var answer struct{ Batch struct{ ID, Outcome string } }
	if err := p.call(ctx, "batches", object{}, &answer); err != nil {
		return 0, err
	}
	id := answer.Batch.ID
	if _, err := p.enqueue(ctx, restAddends(size, "batch_id", id)...); err != nil {
		return 0, err
	}
	err := p.call(ctx, "batches/"+id+":close", object{}, &answer)
	for err == nil && answer.Batch.Outcome != "succeeded" {
		time.Sleep(50 * time.Millisecond)
		err = p.call(ctx, "batches/"+id, nil, &answer)
	}
	if err != nil {
		return 0, err
	}
	return p.sumListed(ctx, "states=completed&batch_id="+id)
}
