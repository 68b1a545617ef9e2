// Package rpc serves a member's API, as gRPC on one port and as JSON over HTTP on another.
//
//	caller -> interceptor -> a service -> node.Node (raftfsm) -> log
//	HTTP   -> gateway ----------^ (within the process, through the same interceptors)
//
// This package has the server, its ports, tokens and the cluster. server.go assembles and runs the
// server, and grpc.go and internal/httpapi serve the ports. The services for the work itself are
// packages of their own, such as internal/tasks, internal/queues, internal/schedules and work, which
// know nothing of the server. A handler validates the request, builds commands from package task, has
// the node replicate them, and converts the results to a response. It returns plain errors.
//
// This package is not for applications; see docs/reference/go-packages.md.
//
// README.md lists the files and subpackages by subject.
package rpc
