// Package runbook executes every command block in docs/runbook against a real cluster with real workers, and compares the output with the
// page. Every page gets the same production-like cluster: three members with TLS, tokens, a quota, and encrypted and signed backups and
// log archives. Commands run with the token of the admin ada. A page starts with only the files that the guides' own commands create, and
// with the variables of the runbook's README. A setup may stage an incident, but must not do a step that the reader would need.
//
// This package is not for applications; see docs/reference/go-packages.md.
//
// A page is Markdown with blocks like this:
//
//	```console
//	$ rowlock dlq list --queue mail
//	ID     QUEUE   KIND   STATE         WHAT
//	<ID>   mail    send   dead_letter   failed: <text>
//	```
//	<!-- check: rowlock task get $ID -o json | jq -e '.state == "dead_letter"' -->
//
// A line that starts with "$ " is a bash command, and a trailing backslash continues it. The following lines are its combined stdout and
// stderr; the amount of whitespace is ignored. <time>, <duration>, <n>, <size>, <grade>, <percent>, <id>, <address>, <word> and <text>
// match values that vary between runs. An uppercase name such as <ID> matches one word, must match the same word wherever it recurs, and is
// available to later commands as a variable. A line with only … matches any number of lines.
//
// Every block needs output, followed by at least one check: a command that must succeed within a few seconds. A command that should fail is
// followed by <!-- exit: 4 -->, or by <!-- exit: any --> if its exit code depends on the machine. <!-- setup: … --> prepares the scenario
// and is hidden from readers. Setups and checks can use await COMMAND, archived, which waits for the log archive,
// member start|stop|kill|wipe N, member start all [FLAGS], which
// bootstraps a cluster from empty members, and worker start|stop|kill|wait NAME [FLAGS]. "member crashed any TEXT" succeeds if a member has
// exited after printing TEXT; a task of the kind injected-panic causes such a crash. files-with TEXT DIR… lists the files and backups
// that contain a text. "version use last" and "version use current" select the binary for later commands and starts.
//
// A destructive command needs a preview before it. It also needs a check, written as <!-- bystander: … -->, that something similar to its
// target has survived; see destructive_test.go.
//
// The pages use the names and paths of a real installation, and the test substitutes its own: rowlock-0.rowlock-members:7300 (7301, 7302)
// and so on; /var/lib/rowlock, the data directory of rowlock-0 (/var/lib/rowlock-1 and so on for the others); and /var/backups/rowlock.
//
// Each command and worker runs in its own Unix session. When it exits, the test kills the processes that remain in that session, so a page
// must not start a process with setsid.
//
// The guides in docs/guides are also executed, with simpler rules; see guides_test.go.
//
// Only lines that start with "$ kubectl" are not executed. test/k8s/kubelet executes them against a real control plane.
package runbook
