// Package sender adds a timeout to sending on a gRPC stream, which otherwise blocks for as long as
// the client does not read.
package sender
