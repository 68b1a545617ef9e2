// Package stream multiplexes Raft and gRPC between members over one port, with TLS if it is
// configured. The dialer identifies its cluster. Raft's transport and package rpc define the
// protocols that run on the connections. The layer closes Raft connections that stall.
//
// This package is not for applications; see docs/reference/go-packages.md.
package stream
