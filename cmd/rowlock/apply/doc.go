// Package apply implements 'rowlock apply' and 'rowlock export', which keep a cluster's queues,
// schedules, alerts and quotas in a file. Package clusterfile reads the file, and package reconcile
// applies it.
//
// This package is not for applications; see docs/reference/go-packages.md.
package apply
