// Package server assembles a cluster member: the Raft node, the API, the dashboard, scheduled
// backups, the audit file and garbage collector tuning. It owns their startup and shutdown order.
//
// The package does not depend on the command line, so a test can start the production wiring from a
// [Config].
package server
