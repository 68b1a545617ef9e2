// Package statefulset keeps a cluster consistent with its Kubernetes StatefulSet, which it only
// reads.
//
// When the set is scaled down, the leader removes members, so that a deleted pod does not remain a
// voter. Package raftfsm performs the removal.
//
// Invariant: a failed API request never makes a member leave. A stale replica count can only demote
// a running member until the next read, because a member is removed only after it has stopped.
package statefulset
