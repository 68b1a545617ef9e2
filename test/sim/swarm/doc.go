// Package swarm plays short, seeded runs on a simulated cluster. Each seed chooses a few of the faults, so that they recur often and no
// other fault hides their effect (Groce et al., "Swarm Testing", 2012). It also chooses the cluster's size, each member's timeouts and
// the number of workers. The load is light, and is dense only around faults.
//
// This package is not for applications; see docs/reference/go-packages.md.
//
// Computation takes no fake time, so the checks compare exact times. A run ends at the first violation of these rules:
//
//   - Identifiers (ledger.go). No task, session or producer ID is issued twice, even by a cluster that replaces another.
//   - Leases (ledger_leases.go). A session and its leases last as long as its heartbeats were promised, and the SDK cancels a handler
//     by then. Two handlers of a task therefore overlap only after a lost lease.
//   - Tasks (audit.go). An acknowledged enqueue or outcome is recorded once, for its own task, and a refused one is not recorded.
//     Attempts, failures and worker deaths match what the workers reported. One partition quarantines no task.
//   - Quorums (links.go, clients.go). A read sees all earlier changes. A member that cannot reach a quorum serves no read or write, and
//     renews sessions only until its leader lease ends.
//   - Members (members.go). A term has one leader, no member exits or diverges, and the feature level waits for every member.
//   - Disks (faults_disk.go). A member whose files are damaged heals by itself, and no other member reports damage.
//   - Leaders (faults_leader.go). One follower cannot depose a leader, a stalled leader steps down, and requests do not wait for a
//     replaced one.
//   - Progress (run.go). After the last fault, all members recover, a silent session expires, and every queue drains within two minutes.
//   - Schedules (schedules.go). The seed's last faults are an outage of the schedules' database, and a deploy that outdates their runs.
//     Within 20 seconds, or ten ticks, of their end, every schedule starts a new run without an operator.
//
// Each seed adds one of these loads:
//
//   - Mixed (mixed.go). Tasks and queues get every option and setting of the API (generator.go). Every task ends, each death has exactly
//     one failure task, and finished tasks, dead letters and step values are kept as their queue says (mixed_audit.go).
//     No attempt starts after its task's give-up time. A breaker opens in an outage, and every breaker closes once one of its tasks
//     has succeeded (mixed_breaker.go). A task that allows one worker death starts once, however its lease ends (mixed_once.go).
//   - Contests (fairness.go). No eligible fair key starves, by turns or by time, and an unstarted release is no redelivery.
//   - Orders (orders.go). Whatever an operator retries or cancels, no task starts with an unmet dependency, and no completed task runs
//     again, unless a request has overridden the retry guard. A copy gets the results of its original's parents, and no retry makes
//     two live tasks with one unique key (orders_again.go).
package swarm
