// Package rowlockv1 has the generated messages, clients and servers of the gRPC API. Packages
// client and worker add retries and failover.
//
// This package is for applications; docs/reference/go-packages.md lists the others.
package rowlockv1
