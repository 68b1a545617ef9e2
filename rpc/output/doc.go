// Package output implements rowlock.v1.OutputService. It stores attempt output on the member that
// receives it (write.go), and collects a task's output from all members (read.go). It accesses the
// files of store/output through raftfsm.Node.
//
// This package is not for applications; see docs/reference/go-packages.md.
package output
