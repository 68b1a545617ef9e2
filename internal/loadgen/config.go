package loadgen

import (
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"time"
)

// Mode selects a benchmark.
type Mode string

// The modes.
const (
	// Enqueue measures batched enqueues.
	Enqueue Mode = "enqueue"
	// EnqueueSingle measures enqueues of one task per call.
	EnqueueSingle Mode = "enqueue-single"
	// Drain measures how fast a worker completes a backlog.
	Drain Mode = "drain"
	// Lifecycle measures producers of single tasks and a worker running concurrently.
	Lifecycle Mode = "lifecycle"
	// Latency measures the time from Enqueue to the handler at a low, steady rate.
	Latency Mode = "latency"
	// Backlog measures memory use, restart time and lease rate with many pending tasks.
	Backlog Mode = "backlog"
	// Fairness measures how long one tenant's tasks wait while another tenant has a large backlog.
	Fairness Mode = "fairness"
	// All runs each of the other modes on a separate server.
	All Mode = "all"
)

// Modes returns all modes, in the order in which All runs them.
func Modes() []Mode {
	return []Mode{Enqueue, EnqueueSingle, Drain, Lifecycle, Latency, Backlog, Fairness, All}
}

// Config selects a benchmark and its load.
type Config struct {
	Mode Mode `json:"mode"`
	// Tasks is the number of tasks to enqueue or drain. Zero selects the mode's default; modes that
	// produce tasks then run for Duration.
	Tasks int `json:"tasks,omitempty"`
	// PayloadBytes is the payload size of each task. It must be at least 8.
	PayloadBytes int `json:"payload_bytes"`
	// Producers is the number of concurrent producers. Zero selects the mode's default.
	Producers int `json:"producers,omitempty"`
	// Clients is the number of clients that the producers share. Each client has its own connections.
	Clients int `json:"clients"`
	// Batch is the number of tasks per call in the batched modes.
	Batch int `json:"batch"`
	// Concurrency is how many handlers the worker runs at once.
	Concurrency int `json:"concurrency"`
	// Duration is how long the modes that produce tasks run.
	Duration time.Duration `json:"-"`
	// Rate is the number of tasks per second in the latency and fairness modes.
	Rate float64 `json:"rate"`

	// Server returns the server for one mode.
	Server func(mode Mode) (Server, error) `json:"-"`
	// Progress is called with the progress of a phase. total is 0 if it is unknown.
	Progress func(phase string, done, total int64) `json:"-"`
	Logger   *slog.Logger                          `json:"-"`
}

// ErrConfig is returned for an invalid Config.
var ErrConfig = errors.New("invalid benchmark configuration")

// validate checks the configuration and fills in defaults.
func (c *Config) validate() error {
	var names []string
	for _, mode := range Modes() {
		names = append(names, string(mode))
	}
	switch {
	case !slices.Contains(Modes(), c.Mode):
		return fmt.Errorf("%w: mode %q: want %s", ErrConfig, c.Mode, strings.Join(names, ", "))
	case c.PayloadBytes < sequenceBytes || c.PayloadBytes > 1<<20:
		return fmt.Errorf("%w: payload of %d bytes: want %d to %d", ErrConfig, c.PayloadBytes, sequenceBytes, 1<<20)
	case c.Tasks < 0, c.Producers < 0:
		return fmt.Errorf("%w: tasks and producers: want 0 or more", ErrConfig)
	case c.Clients < 1:
		return fmt.Errorf("%w: %d clients: want at least 1", ErrConfig, c.Clients)
	case c.Batch < 1 || c.Batch > 10_000:
		return fmt.Errorf("%w: batch of %d: want 1 to 10000", ErrConfig, c.Batch)
	case c.Concurrency < 1:
		return fmt.Errorf("%w: concurrency of %d: want at least 1", ErrConfig, c.Concurrency)
	case c.Duration < time.Second:
		return fmt.Errorf("%w: duration of %s: want at least 1s", ErrConfig, c.Duration)
	case c.Rate <= 0 || c.Rate > 100_000:
		return fmt.Errorf("%w: rate of %g tasks per second: want more than 0 and at most 100000", ErrConfig, c.Rate)
	case c.Server == nil:
		return fmt.Errorf("%w: no server is configured", ErrConfig)
	}
	if c.Progress == nil {
		c.Progress = func(string, int64, int64) {}
	}
	if c.Logger == nil {
		c.Logger = slog.New(slog.DiscardHandler)
	}
	return nil
}

// or returns a, or b if a is 0.
func or(a, b int) int {
	if a != 0 {
		return a
	}
	return b
}
