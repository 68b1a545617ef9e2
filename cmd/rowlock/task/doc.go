// Package task implements the commands that enqueue, inspect and change tasks: 'rowlock enqueue',
// 'rowlock task', 'rowlock dlq' and 'rowlock stuck'. They start bulk operations through the Runner
// in package operation.
//
// This package is not for applications; see docs/reference/go-packages.md.
package task
