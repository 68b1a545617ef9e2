// Package diagnosis explains why a task is not running, and judges the health of queues, schedules
// and backups. It only reads state. The API, the metrics and the alerts all report its results, so
// they agree.
package diagnosis
