// Package workloads checks that the alerts and the doctor tell broken queues from healthy ones. It runs a table of workloads on a real
// server with real workers, in fake time, and gives the scraped metrics to all alerting rules with promtool.
//
// This package is not for applications; see docs/reference/go-packages.md.
//
// Run it with `make rules-test`. Add a row for each false or missing alert. test/monitoring/rules checks the thresholds of the individual rules.
package workloads
