// Package workertest runs handlers in unit tests, without a server.
//
//	r := workertest.Run(t, sendEmail, SendEmail{To: "ada@example.com"})
//	if r.Kind != worker.Completed { ... }
//
// For durable steps, Run uses the servers' own state machine with a simulated clock, and options
// send signals and run children:
//
//	r := workertest.Run(t, refund, Refund{Order: 7}, workertest.SignalAfter(48*time.Hour, "approval", true))
//
// This package is for applications; docs/reference/go-packages.md lists the others.
package workertest
