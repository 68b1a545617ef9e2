// Package sim runs whole clusters in a testing/synctest bubble: the real server, Raft, bbolt, gRPC, client and workers, on a network in
// memory and in fake time. A test can therefore use the real timeouts, and time.Sleep costs only the work that the cluster does meanwhile.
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
// TestSeeds instead runs the workloads, faults and checks of test/chaos, chosen by a seed:
//
//	make sim SIM_FLAGS='-for 24h'
//	make sim SIM_FLAGS='-seed 7'
//
// A failed run prints its seed and a timeline, and keeps the logs of all members and programs in a file. A seed fixes the settings and
// the sequence of faults. The Go scheduler is not deterministic, so the interleaving differs, and a race may take several runs to recur.
//
// # Limits
//
//   - Computation takes no fake time, and a process cannot be frozen. A kill takes effect when all goroutines are blocked.
//   - Files are real. A kill loses the write that a slow disk was delaying, but nothing that was written and not yet synced.
//   - Only writes of log entries and votes can be delayed.
//   - Fake time stops while a goroutine waits for a mutex. If the mutex's holder waits for time or the network, the run hangs, and Run
//     panics with the stack of the waiting goroutine.
//
// test/chaos covers frozen processes, full disks and the kernel's TCP with real processes.
package sim
