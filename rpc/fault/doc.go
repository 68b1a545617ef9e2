// Package fault defines the API's errors and maps them to gRPC statuses.
//
// This package is not for applications; see docs/reference/go-packages.md.
//
// Handlers return plain errors from the state machine (task.Code), raftfsm or this package. Only
// status.go converts an error to a status, with a stable machine-readable reason. Errors that
// identify a resource, such as a task or a schedule, are types in this package. A message that only
// one method uses stays with that method.
package fault
