// Package rpc serves a member's API, as gRPC on one port and as JSON over HTTP on another.
//
//	caller -> interceptor -> a service -> node.Node (raftfsm) -> log
//	HTTP   -> gateway ----------^ (within the process, through the same interceptors)
//
// server.go assembles and runs the server. grpc.go and internal/httpapi serve the ports. Each service is in files named after its resource,
// such as task.go, queue.go and schedule.go. A handler validates the request, builds commands from package task, has the node replicate
// them, and converts the results to a response. It returns plain errors.
//
// This package is not for applications; see docs/reference/go-packages.md.
//
// Subpackages: message has shared validation and conversions; fault maps errors to statuses; node defines the interfaces to the member and
// proposes commands; members connects members and forwards requests; work has the worker service and dispatcher; founding discovers or
// bootstraps a cluster; internal/diagnosis explains tasks and judges health.
package rpc
