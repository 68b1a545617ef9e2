// Package client is the SDK for enqueueing, inspecting and changing tasks.
//
// This package is for applications; docs/reference/go-packages.md lists the others.
//
// A task's arguments are a struct with a Kind method, encoded as JSON:
//
//	type SendEmail struct {
//		To string `json:"to"`
//	}
//
//	func (SendEmail) Kind() string { return "send_email" }
//
//	c, err := client.New(client.Config{Addrs: []string{"127.0.0.1:7300"}})
//	...
//	receipt, err := c.Enqueue(ctx, SendEmail{To: "ada@example.com"}, client.Queue("mail"))
//
// # Request batching
//
// Enqueue is designed for concurrent use, with one task per call. Calls made while a request is in
// flight are batched into the next request. No timer delays them.
//
// # Durability
//
// When Enqueue returns without an error, a quorum of servers has the task on disk. A client opens a
// producer session and numbers its requests, so a retry after a lost response creates no duplicate.
// ErrUnknownOutcome means that the task may or may not have been accepted. Any other error means
// that it was not.
//
// # Results and events
//
// Wait returns a task when it finishes, and Result returns the value from its handler. Watch
// streams the events of many tasks from any position, and resumes automatically when a server
// stops.
//
// # Addresses
//
// Any member accepts any request. A Client uses one address at a time, fails over to the next when
// that server is unavailable, and switches to the leader when a server identifies it.
package client
