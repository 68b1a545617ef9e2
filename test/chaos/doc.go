// Package chaos runs three members under load, injects faults and operator actions, and keeps an external ledger of everything that the
// cluster acknowledges. A run ends at the first violation of docs/GUARANTEES.md. The members are processes, or simulated (see Simulation).
//
//	go run ./test/chaos/run -rowlock bin/rowlock [-for 5m] [-seed N] [-plan kill,restore,…] [-dir DIRECTORY]
//
// The load consists of plain tasks, run by an SDK worker and by unary workers that hold some leases too long; workflows and batches with
// callbacks, whose tasks fail, snooze and are dead-lettered; a queue with a limit; a schedule; and clients that wait for tasks. The steps
// are in steps.go: SIGKILL of one or all members, SIGTERM, SIGSTOP, network partitions, full disks, wiped disks with and without another member
// down, wrong clocks, slow links, changing delay, slow fsyncs, freezes during snapshot transfers, bulk cancellations of the largest values,
// replaced members, rebuilds, leadership transfers, backups, log archives, test restores, restores into a second cluster and into the cluster itself,
// vacuum, check, purges followed by imports, worker evictions, and operator actions on queues and dead letters. Many steps also kill, pause
// or depose a member.
//
// This package is not for applications; see docs/reference/go-packages.md.
//
// The invariants are:
//
//   - Every acknowledged task and completion exists. This is checked during audits, and in full at the end. After a restore, it covers
//     everything acknowledged before the restore point, and nothing that started after it.
//   - No request creates two tasks, no two requests get the same ID, and no ID is reused after a restore.
//   - Each fencing token is issued once, and a newer lease has a larger one. The outcome of an expired lease is rejected.
//   - A completed task is not dispatched again. A queue's limit on running tasks holds.
//   - Each batch callback is enqueued once, and each schedule tick enqueues one task.
//   - A backlog is refused before it outgrows the memory of the smallest member, and tasks are accepted again after a purge.
//   - One wrong clock makes no task due early or late, and loses no history or request ID.
//   - A follower catches up over a slow link. While either end of a snapshot transfer is frozen, the other two members accept writes.
//   - Members with slow disks elect a leader, and a rise in delay does not throttle replication.
//   - Values of the largest size stay intact, and cancelling them in bulk keeps the smallest member within its memory.
//   - No member exits unexpectedly, no state diverges, `check` finds nothing, and every backup and the whole archived log pass
//     verification.
//   - At the end, all plain tasks are completed and the members' hashes are equal.
//
// As root on Linux, it runs in its own network and mount namespaces. Each member gets a network namespace and a small disk, so disks can
// fill and links can be throttled, delayed or cut, even in one direction. It touches nothing outside the namespaces and leaves nothing behind.
// Wrong clocks need a binary that was built with -tags faultinject. Steps that are not possible are skipped, and reported at startup.
//
// -single selects a short run, which test/linearizability repeats. Clients enqueue, lease, finish, cancel, retry, delete, reset and read
// single tasks under two concurrent faults. Every response is recorded, and test/linearizability/history checks that the history is
// linearizable. After each leader change, every acknowledged task is looked up. Other tasks record steps, spawn children, sleep and wait
// for signals: no acknowledged entry may change or vanish, no child may be created twice, no stale lease may write, and all must complete.
// Sessions are short, and the outcomes of expired leases must be refused, also those of SDK workers (single_sdk.go). The healed cluster must
// make progress within a bound (progress.go). Timeouts and errors of the harness fail the run, but are not reported as violations.
//
// A seed determines the steps, their order, and the members, pauses and faults involved, but not process timing, so reproducing a violation
// may take several runs. After a violation, the data directories, archives and logs are kept at the printed location.
package chaos
