// Package watch implements rowlock.v1.WatchService: streams of task events, and requests that wait
// for one task. Both read the ring of events that a member fills as it applies the log.
package watch
