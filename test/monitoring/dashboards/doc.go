// Package dashboards tests the Grafana and Prometheus files in deploy/. A Prometheus server scrapes a busy cluster, and every dashboard
// query must return data. With Alertmanager, the rules must report the same outages as the cluster's webhooks. `make dashboards-test`
// installs both if they are missing.
//
// This package is not for applications; see docs/reference/go-packages.md.
package dashboards
