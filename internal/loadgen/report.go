package loadgen

import (
	"runtime"
	"slices"
	"time"
)

// Report holds the results. The fields of modes that did not run are omitted.
type Report struct {
	EnqueuePerS       float64      `json:"enqueue_per_s,omitempty"`
	EnqueueSinglePerS float64      `json:"enqueue_single_per_s,omitempty"`
	DrainPerS         float64      `json:"drain_per_s,omitempty"`
	LifecyclePerS     float64      `json:"lifecycle_per_s,omitempty"`
	PickupMs          *Percentiles `json:"pickup_ms,omitempty"`
	// AckMs is the duration of the Enqueue calls in the latency mode.
	AckMs    *Percentiles    `json:"enqueue_ack_ms,omitempty"`
	Backlog  *BacklogReport  `json:"backlog,omitempty"`
	Fairness *FairnessReport `json:"fairness,omitempty"`
	// ServerCPUMicros is the processor time that the server spent on each task, by mode.
	ServerCPUMicros map[Mode]float64 `json:"server_cpu_us_per_task,omitempty"`
	// ServerAllocations is the number of heap objects that the server allocated per task, by mode.
	ServerAllocations map[Mode]float64 `json:"server_allocations_per_task,omitempty"`
	// The largest sizes observed at the end of any mode. They are 0 for a remote server.
	ServerRSSBytes     uint64 `json:"server_rss_bytes,omitempty"`
	ServerRSSAnonBytes uint64 `json:"server_rss_anon_bytes,omitempty"`
	ServerRSSFileBytes uint64 `json:"server_rss_file_bytes,omitempty"`
	DataBytes          uint64 `json:"data_bytes,omitempty"`

	Settings Settings `json:"settings"`
	Machine  Machine  `json:"machine"`
}

// Settings records the configuration of a run.
type Settings struct {
	Config
	DurationSeconds float64 `json:"duration_seconds"`
}

// Machine describes the machine on which the benchmark ran.
type Machine struct {
	CPUs int    `json:"cpus"`
	Go   string `json:"go_version"`
	OS   string `json:"os"`
	Arch string `json:"arch"`
}

// BacklogReport holds the results of the backlog mode.
type BacklogReport struct {
	Pending int `json:"pending"`
	// Memory use immediately after the backlog was enqueued.
	RSSAnonAfterFillBytes uint64 `json:"rss_anon_after_fill_bytes,omitempty"`
	// Memory and disk use of the idle server with the whole backlog pending.
	RSSBytes     uint64 `json:"rss_bytes,omitempty"`
	RSSAnonBytes uint64 `json:"rss_anon_bytes,omitempty"`
	RSSFileBytes uint64 `json:"rss_file_bytes,omitempty"`
	DataBytes    uint64 `json:"data_bytes,omitempty"`
	// The time from process start to readiness, and the memory use at that point.
	RestartSeconds           float64 `json:"restart_seconds,omitempty"`
	RSSAnonAfterRestartBytes uint64  `json:"rss_anon_after_restart_bytes,omitempty"`
	// Lifecycles per second with FewPending and with Pending tasks in the backlog. Each rate is
	// measured over OperationsEach lifecycles.
	FewPending     int     `json:"few_pending"`
	FewPerS        float64 `json:"few_per_s"`
	ManyPerS       float64 `json:"many_per_s"`
	ManyToFew      float64 `json:"many_to_few"`
	OperationsEach int     `json:"operations_each"`
}

// TailSamples is the minimum number of samples for a published 99th percentile. With a few hundred,
// a single stall decides it.
const TailSamples = 3000

// Percentiles summarizes durations in milliseconds.
type Percentiles struct {
	P50   float64 `json:"p50"`
	P99   float64 `json:"p99"`
	Max   float64 `json:"max"`
	Count int     `json:"count"`
}

// PercentilesOf summarizes ds, which it sorts in place. It returns nil if ds is empty.
func PercentilesOf(ds []time.Duration) *Percentiles {
	if len(ds) == 0 {
		return nil
	}
	slices.Sort(ds)
	ms := func(q float64) float64 {
		at := min(int(q*float64(len(ds))), len(ds)-1)
		return float64(ds[at].Microseconds()) / 1000
	}
	return &Percentiles{P50: ms(0.50), P99: ms(0.99), Max: ms(1), Count: len(ds)}
}

// ThisMachine describes the machine on which this process runs.
func ThisMachine() Machine {
	return Machine{CPUs: runtime.NumCPU(), Go: runtime.Version(), OS: runtime.GOOS, Arch: runtime.GOARCH}
}
