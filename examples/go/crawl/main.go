// Crawl is a worker that counts the pages of a site. Each page waits for its children without occupying one of the two handlers.
//
//	rowlock enqueue crawls --kind crawl --payload '{"url":"site"}' --wait
package main

import (
	"context"
	"fmt"
	"os"
	"os/signal"
	"strings"
	"syscall"
	"time"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/worker"
	"github.com/rowlock/rowlock/worker/steps"
)

type page struct{ URL string }

func (page) Kind() string { return "crawl" }

func crawl(ctx context.Context, t *worker.Task[page]) error {
	links, err := steps.Run(ctx, "fetch", func(ctx context.Context) ([]string, error) { return fetchLinks(ctx, t.Args.URL) })
	if err != nil {
		return err
	}
	var children []steps.Child
	for _, link := range links {
		children = append(children, steps.Child{Name: link, Args: page{link}})
	}
	futures, err := steps.SpawnAll[int](ctx, children)
	if err != nil {
		return err
	}
	counts, err := steps.All(ctx, futures...)
	if err != nil {
		return err
	}
	total := 1
	for _, n := range counts {
		total += n
	}
	return t.SetResult(total)
}

// fetchLinks simulates a site of 40 pages: each has three links, down to a depth of three.
func fetchLinks(ctx context.Context, url string) ([]string, error) {
	time.Sleep(100 * time.Millisecond)
	fmt.Println(steps.IdempotencyKey(ctx, "fetch"), "fetched", url)
	if strings.Count(url, "/") == 3 {
		return nil, nil
	}
	return []string{url + "/a", url + "/b", url + "/c"}, nil
}

func main() {
	if err := run(); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func run() error {
	c, err := client.FromEnv()
	if err != nil {
		return err
	}
	defer c.Close()
	w, err := worker.New(c, worker.Config{Queues: map[string]int{"crawls": 1}, Concurrency: 2})
	if err != nil {
		return err
	}
	worker.Handle(w, crawl)
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	return w.Run(ctx)
}
