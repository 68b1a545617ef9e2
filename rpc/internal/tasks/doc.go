// Package tasks implements the four services of rowlock.v1 that create, read and change individual
// tasks:
//
//	TaskService       task.go, and a file for each group of methods, such as enqueue.go and list.go
//	StepService       step*.go
//	WorkflowService   workflow.go
//	BatchService      batch.go
//
// They are one package because they share the rules for new tasks (parents.go, unique.go, follow_up.go
// and request_kinds.go) and for retries (retry_guard.go and retry_copy.go). Start with enqueue.go.
//
// Leases and their outcomes are in package work, and changes to all tasks that match a filter are in
// package operations.
package tasks
