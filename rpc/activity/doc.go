// Package activity records 7 days of throughput, durations and failures by queue and kind, and
// serves them through ActivityService.
//
// This package is not for applications; see docs/reference/go-packages.md.
//
// The unit of the history is the step: everything that happened in one interval of state time.
// Every member builds the 10-second steps from the entries that it applies (recorder.go), and
// longer steps are sums of shorter ones (history.go). A stored step is never added to. It is only
// replaced by a more complete version of the same interval, whether that comes from the log, from
// the file (file.go) or from another member (sync.go). Replayed entries are therefore not counted
// twice, and all members converge on the same history.
package activity
