// Package clients tests the clients that users generate as docs/api/clients.md describes, and generates the copy of the proto files in
// rpc/java. The tests that need Java and .NET run with 'make clients-test'.
package clients
