// Package rules tests the alert rules in deploy/prometheus with Prometheus's own code. It loads the file as a Prometheus server does, and
// evaluates the rules over series that must fire each alert, series just below each threshold, and the series of a healthy cluster, which
// must fire none. It also runs the examples and a set of workloads with promtool, against the rules that the Helm chart renders.
//
// It is a separate module because nothing else needs the large Prometheus dependency. Run it with `make rules-test`.
package rules
