// Package alert sends webhook notifications about problems with queues, schedules, clocks and
// backups, for deployments without metrics.
//
// This package is not for applications; see docs/reference/go-packages.md.
//
// Alerts and their firing causes are documents in the replicated state. Only the leader evaluates
// them, and it commits its intent before it sends a notification. A deposed leader therefore cannot
// send, and the next leader knows what was sent. If the leader dies before the outcome is known,
// the notification is sent again with the same ID.
package alert
