package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/rowlock/rowlock/client"
)

// tourQueue holds the tasks of the tour, which are checked separately from the job's.
const tourQueue = "tour"

// next is the list of suggestions that ends the demo.
const next = `
What to look at next:
  bin/rowlock dev                  a server to play with; it names a worker and a task to try
  docs/guides/first-task.md        a first task in Go, Python or TypeScript
  docs/README.md                   the manual: retries, timeouts, schedules and more
  make demo-cluster                the same on three servers, with the leader killed in the middle
  make demo DEMO_MAX=20000         more files`

// tour demonstrates a workflow and a schedule.
func (d *demo) tour(ctx context.Context, list []item) error {
	return errors.Join(d.workflow(ctx, list), d.schedule(ctx))
}

// show runs a command, and prints the command line and its output.
func (d *demo) show(ctx context.Context, args ...string) error {
	shown := make([]string, len(args))
	for i, arg := range args {
		shown[i] = arg
		if strings.ContainsAny(arg, " \"{") {
			shown[i] = "'" + arg + "'"
		}
	}
	d.say("$ rowlock %s", strings.Join(shown, " "))
	text, err := d.rowlock(ctx, args...)
	if text = strings.TrimRight(text, "\n"); text != "" {
		d.say("%s", text)
	}
	return err
}

// workflow hashes three files, each in a task, and lists the sums in a fourth that waits for them.
func (d *demo) workflow(ctx context.Context, list []item) error {
	type node struct {
		Ref          string   `json:"ref"`
		Kind         string   `json:"kind"`
		Payload      []byte   `json:"payload_base64,omitempty"`
		Dependencies []string `json:"dependencies,omitempty"`
	}
	manifest := node{Ref: "manifest", Kind: "manifest"}
	var nodes []node
	var want []string
	for i, file := range list[:min(len(list), 3)] {
		sum, err := result(d.work, file.path)
		if err != nil {
			return err
		}
		want = append(want, strings.Fields(sum)[0])
		nodes = append(nodes, node{Ref: fmt.Sprintf("file-%d", i+1), Kind: kindPlain, Payload: []byte(file.path)})
		manifest.Dependencies = append(manifest.Dependencies, nodes[i].Ref)
	}
	graph, err := json.Marshal(map[string]any{"name": "manifest", "queue": tourQueue, "tasks": append(nodes, manifest)})
	if err != nil {
		return err
	}
	path := filepath.Join(d.work, "workflow.json")
	if err := os.WriteFile(path, graph, 0o600); err != nil {
		return err
	}
	d.say("\nA workflow: one task lists the sums of the tasks that it depends on.")
	if err := d.show(ctx, "workflow", "submit", path, "--wait"); err != nil {
		return err
	}
	results, err := d.results(ctx, "manifest")
	if err != nil {
		return err
	}
	if len(results) != 1 {
		return fmt.Errorf("the workflow listed the sums %d times", len(results))
	}
	got := strings.Fields(results[0])
	slices.Sort(got)
	slices.Sort(want)
	if !slices.Equal(got, want) {
		return fmt.Errorf("the workflow listed the sums %q, want %q", got, want)
	}
	return nil
}

// schedule creates a schedule and waits for two ticks.
func (d *demo) schedule(ctx context.Context) error {
	const name, ticks = "every-second", 2
	d.say("\nA schedule: a task every second.")
	if err := d.show(ctx, "schedule", "put", name, tourQueue, "--every", "1s", "--kind", "tick", "--payload", `"{{nominal_time}}"`); err != nil {
		return err
	}
	pause := time.NewTicker(100 * time.Millisecond)
	defer pause.Stop()
	for {
		results, err := d.results(ctx, "tick")
		if err != nil {
			return err
		}
		if len(results) >= ticks {
			slices.Sort(results)
			if len(slices.Compact(results)) != len(results) {
				return fmt.Errorf("a tick fired twice: %s", results)
			}
			break
		}
		select {
		case <-pause.C:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return errors.Join(d.show(ctx, "schedule", "history", name), d.show(ctx, "schedule", "delete", name, "--yes"))
}

// results returns the results of the tour's completed tasks of a kind.
func (d *demo) results(ctx context.Context, kind string) (results []string, err error) {
	for task, err := range d.client.List(ctx, client.Query{Queue: tourQueue, Kind: kind, States: []client.State{client.Completed}}) {
		if err != nil {
			return nil, err
		}
		results = append(results, string(task.Result))
	}
	return results, nil
}
