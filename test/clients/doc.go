// Package clients tests the clients that users generate as docs/api/clients.md describes, and generates the copy of the proto files in
// rpc/java. The tests that need Java and .NET run with 'make clients-test'.
//
// This package is not for applications; see docs/reference/go-packages.md.
package clients
