// Package repair heals a member whose files are damaged, with the help of the other members.
//
// A repair happens in place whenever it can: the member keeps its identity, its log and its vote, so
// the cluster never loses a voter or an acknowledged entry to it.
//
//	Damaged                     Member     Repair
//	log entries, identity       running    drop the entries, or rewrite the identity (running.go)
//	state file                  running    fetch a copy (copy.go), then restart and swap the file
//	state file                  stopped    fetch a copy and swap the file (stopped.go)
//	log, vote or identity       stopped    fetch a copy as proof, then leave (leave.go) and rejoin
//
// A member repairs itself at most once a day, so that a failing disk gets a person's attention.
// docs/adr/0029-a-damaged-member-is-repaired-in-place.md has the reasons.
package repair
