// Package sim runs whole clusters in a testing/synctest bubble: the real server, Raft, bbolt, gRPC, client and workers, on a network in
// memory and in fake time. A test can therefore use the real timeouts, and time.Sleep costs only the work that the cluster does meanwhile.
//
// This package is not for applications; see docs/reference/go-packages.md.
//
// A scenario scripts its faults:
//
//	sim.Run(t, sim.Config{}, func(t *testing.T, c *sim.Cluster) {
//		old := c.Leader()
//		c.Isolate(old)
//		time.Sleep(2 * time.Second)
//		if c.Leader() == old {
//			t.Error("an isolated member still leads")
//		}
//	})
//
// TestSeeds instead lets a seed choose the cluster, the load and the faults. Most seeds are short runs of package swarm, which lists its
// faults and checks. Every 16th seed runs the heavier loads of test/chaos on three members, with steps, workflows, backups and wrong clocks.
//
//	make sim SIM_FLAGS='-for 24h'       # 24 hours of fake time, one seed per core
//	make sim SIM_FLAGS='-budget 10m'    # ten minutes of CPU time
//	make sim SIM_FLAGS='-seed 7'        # one seed
//
// A series of seeds prints how often it has reached each fault and rare branch. From -for 4h on, it fails if one was never reached.
//
// A failed run prints its seed and a timeline of faults and leaders, and keeps the logs of all members and programs in a file. A seed fixes the settings and
// the sequence of faults. The Go scheduler is not deterministic, so the interleaving differs, and a race may take several runs to recur.
//
// # Limits
//
//   - Fake time starts at midnight UTC on 2000-01-01, so certificates must be valid then. A fake minute of three idle members takes
//     about half a second.
//   - Host names are not resolved. Requests to OIDC issuers and to S3 use the real network.
//   - Computation takes no fake time. A kill takes effect when all goroutines are blocked.
//   - A freeze holds a process's traffic, its log writes and a worker's clock, but its timers still fire. A frozen leader therefore
//     steps down by itself; give it longer timeouts to have it outlive the next election.
//   - Files are real. A kill loses the write that a slow disk was delaying, but nothing that was written and not yet synced.
//   - Only writes of log entries and votes can be delayed.
//   - Fake time stops while a goroutine waits for a mutex. If the mutex's holder waits for time or the network, the run hangs. After two
//     real minutes, Run panics with the stack of the waiting goroutine, and adds all stacks to the log file. Such a mutex must be a
//     longlock.Mutex.
//
// test/chaos covers SIGSTOP, full disks and the kernel's TCP with real processes.
package sim
