// Package cluster runs a Rowlock cluster on one machine for tests, demos and benchmarks. Each member is a process of the real binary,
// and keeps its addresses and data directory across restarts.
//
// This package is not for applications; see docs/reference/go-packages.md.
//
// [New] or [ForTest] allocates the members, [Cluster.Start] runs them, and [Cluster.AwaitVoters] waits until they are healthy. To
// inject a fault, kill or signal the process that [Cluster.Node] returns. [Until] and [Eventually] wait for any other condition.
package cluster
