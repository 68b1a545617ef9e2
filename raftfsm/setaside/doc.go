// Package setaside handles log entries that make the state machine panic. Apply turns the panic
// into an error that names the entry and its commands. A Replay applies a log without the offending
// commands, and writes each of them to a file.
//
// This package is not for applications; see docs/reference/go-packages.md.
//
// A leader responds only after it has applied a whole entry. If the entry panics on every member,
// neither that entry nor any later entry was acknowledged, and no client knows the IDs that those
// entries assign. Removing the offending command from the log is then safe. The rewritten entry
// depends only on the log up to that entry, so every member computes the same replacement, wherever
// its own log ends.
//
// If a version without the panic did apply the entry, as is true of every archived entry, later
// commands rely on the entry's effects. Evidence detects this case, and Replay.Applied handles it.
// The result is a new history, which only a new cluster or a restore may use.
package setaside
