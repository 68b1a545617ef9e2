//go:build !linux

package exec

import "net"

// Without the process tree, a script counts as one branch.

func groupProcesses(int) processes { return nil }

func sessionProcesses(int) processes { return nil }

func allProcesses() processes { return nil }

func pipesFedBy(int) []string { return nil }

func killTree(int) {}

func readProcess(int) *process { return nil }

func peerOf(net.Conn) int { return 0 }

func exitFailed(int) bool { return false }
