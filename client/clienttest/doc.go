// Package clienttest helps test programs that enqueue tasks.
//
// This package is for applications; docs/reference/go-packages.md lists the others.
//
// Memory records enqueued tasks for a test to inspect:
//
//	m := clienttest.NewMemory(t)
//	signUp(ctx, m.Client(), "ada@example.com")
//	task := clienttest.RequireEnqueued[SendEmail](t, m, client.Queue("mail"))
//	// task.Args.To is ada@example.com
//
// Shared is a real server for packages whose tests also run workers. It is built on first use,
// unless ROWLOCK_BINARY names a binary:
//
//	var server clienttest.Shared
//
//	func TestMain(m *testing.M) { os.Exit(server.Main(m)) }
//
//	func TestSignUp(t *testing.T) {
//		c, err := server.Connect(client.Config{})
//		...
//
// Start runs a server with custom arguments.
//
// To test a handler without a server, see package workertest.
package clienttest
