// Command driver runs the Go SDK for the transport scenarios. sdk/conformance/README.md describes its commands.
package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"sync"
	"time"

	"google.golang.org/grpc/credentials"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/worker"
)

type command struct {
	Do        string   `json:"do"`
	Addrs     []string `json:"addrs"`
	CA        string   `json:"ca"`
	RetryFor  float64  `json:"retry_for"`
	Queue     string   `json:"queue"`
	Sizes     []int    `json:"sizes"`
	Stagger   float64  `json:"stagger"`
	RequestID string   `json:"request_id"`
}

type result struct {
	ID       string   `json:"id,omitempty"`
	Error    string   `json:"error,omitempty"`
	Message  string   `json:"message,omitempty"`
	Receipts []result `json:"receipts,omitempty"`
}

type driver struct{ client *client.Client }

func main() {
	if err := serve(); !errors.Is(err, io.EOF) {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func serve() error {
	var d driver
	for in, out := json.NewDecoder(os.Stdin), json.NewEncoder(os.Stdout); ; {
		var c command
		if err := in.Decode(&c); err != nil {
			return err
		}
		if err := out.Encode(d.do(context.Background(), &c)); err != nil {
			return err
		}
	}
}

func (d *driver) do(ctx context.Context, c *command) result {
	switch c.Do {
	case "connect":
		return resultOf("", d.connect(c))
	case "enqueue":
		return d.enqueue(ctx, c)
	case "enqueue_many":
		return d.enqueueMany(ctx, c)
	case "work":
		return resultOf("", d.work(ctx, c.Queue))
	}
	return result{Error: "unknown command"}
}

func (d *driver) connect(c *command) (err error) {
	config := client.Config{Addrs: c.Addrs, RetryFor: seconds(c.RetryFor), Logger: slog.New(slog.NewTextHandler(os.Stderr, nil))}
	if c.RetryFor == 0 {
		config.RetryFor = -1
	}
	if c.CA != "" {
		if config.TransportCredentials, err = credentials.NewClientTLSFromFile(c.CA, ""); err != nil {
			return err
		}
	}
	d.client, err = client.New(config)
	return err
}

func (d *driver) enqueue(ctx context.Context, c *command) result {
	receipts := make([]result, len(c.Sizes))
	var calls sync.WaitGroup
	for i, size := range c.Sizes {
		calls.Go(func() {
			<-time.After(seconds(c.Stagger * float64(i)))
			r, err := d.client.Enqueue(ctx, client.Raw("job", make([]byte, size)), client.Queue(c.Queue))
			receipts[i] = resultOf(r.ID, err)
		})
	}
	calls.Wait()
	return result{Receipts: receipts}
}

func (d *driver) enqueueMany(ctx context.Context, c *command) result {
	var tasks []client.NewTask
	for _, size := range c.Sizes {
		tasks = append(tasks, client.NewTask{Args: client.Raw("job", make([]byte, size)), Options: []client.Option{client.Queue(c.Queue)}})
	}
	receipts, err := d.client.EnqueueMany(client.WithRequestID(ctx, c.RequestID), tasks)
	all := resultOf("", err)
	for _, r := range receipts {
		all.Receipts = append(all.Receipts, resultOf(r.ID, r.Err))
	}
	return all
}

func (d *driver) work(ctx context.Context, queue string) error {
	w, err := worker.New(d.client, worker.Config{Queues: map[string]int{queue: 1}})
	if err != nil {
		return err
	}
	w.HandleFunc("job", func(context.Context, *worker.RawTask) error { return nil })
	go func() { fmt.Fprintln(os.Stderr, "the worker ended:", w.Run(ctx)) }()
	return nil
}

func resultOf(id string, err error) result {
	if err == nil {
		return result{ID: id}
	}
	r := result{Error: "other", Message: err.Error()}
	_, partial := errors.AsType[*client.PartialError](err)
	switch {
	case partial:
		r.Error = "partial"
	case errors.Is(err, client.ErrUnknownOutcome):
		r.Error = "unknown_outcome"
	case errors.Is(err, client.ErrUnavailable):
		r.Error = "unavailable"
	case errors.Is(err, client.ErrInvalid):
		r.Error = "invalid"
	case errors.Is(err, client.ErrDenied):
		r.Error = "denied"
	}
	return r
}

func seconds(s float64) time.Duration { return time.Duration(s * float64(time.Second)) }
