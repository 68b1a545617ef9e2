// Package loadgen benchmarks a Rowlock server through the SDK, with every write acknowledged and
// durable. 'rowlock bench' is its command line.
//
// Throughput is measured at steady state: counters are sampled several times a second, and the rate
// is the slope from the end of the warm-up to the last sample. The server counts completions, so a
// task counts when its outcome is durable, not when its handler returns.
//
// Pick-up latency is the time from just before the Enqueue call to the start of the handler,
// measured in this process with its monotonic clock.
package loadgen
