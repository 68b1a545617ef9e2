// Package watch implements rowlock.v1.WatchService: streams of task events, requests that wait for
// one task, and polls of many. The first two read the ring of events that a member fills as it
// applies the log.
package watch
