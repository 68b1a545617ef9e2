package rpc_test

import (
	"fmt"
	"runtime"
	"testing"
	"time"

	"github.com/rowlock/rowlock/rpc/externalscaler"
	"github.com/rowlock/rowlock/rpc/internal/rpctest"
	"github.com/rowlock/rowlock/rpc/internal/servertest"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
)

// allocations counts the objects that the whole process allocates during fn.
func allocations(fn func()) int {
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	fn()
	runtime.ReadMemStats(&after)
	return int(after.Mallocs - before.Mallocs)
}

// A read of a session allocates, so allocations count the reads. A pass may read each worker once,
// however many tasks wait, and a question about one queue or worker need not read the others.
func TestWorkersAreNotReadForEachWaitingTask(t *testing.T) {
	const runs, workers = 500, 300
	rpctest.SimulateAlone(t, func(t *testing.T) {
		m := servertest.Start(t, rpctest.WithTTL(time.Hour))
		for i := range runs {
			put := rpctest.Daily(fmt.Sprint("s", i))
			put.Task = &pb.NewTask{Queue: fmt.Sprint("t", i), Kind: "k"}
			m.Must(m.Schedules().PutSchedule(m.Ctx(), put))
			m.Trigger(put.GetName())
		}
		m.Enqueue(&pb.NewTask{Queue: "lonely"})
		first := m.Session("t*")
		m.Node.Sessions().SetPause(first, "its endpoint is down", false)
		m.Session("t*")

		trigger := &externalscaler.ScaledObjectRef{ScalerMetadata: map[string]string{"queues": "t1", "pool": "p"}}
		passes := []struct {
			name      string
			perWorker int // allocations
			run       func()
		}{
			{"a scrape", 4, func() { rpctest.Series(t, m.Registry) }},
			{"a sample of the runs", 4, func() { time.Sleep(5 * time.Second) }},
			{"a list of queues", 2, func() { m.Must(m.Queues.ListQueues(m.Ctx(), &pb.ListQueuesRequest{Limit: runs})) }},
			{"a list of schedules", 2, func() {
				m.Must(m.Schedules().ListSchedules(m.Ctx(), &pb.ListSchedulesRequest{Limit: runs}))
			}},
			{"another queue", 1, func() { m.Must(m.Queues.GetQueue(m.Ctx(), &pb.GetQueueRequest{Name: "lonely"})) }},
			{"one worker", 1, func() {
				m.Must(m.Workers.GetWorker(m.Ctx(), &pb.GetWorkerRequest{Worker: fmt.Sprint(first)}))
			}},
			{"KEDA", 1, func() { m.Must(externalscaler.NewExternalScalerClient(m.Conn).IsActive(m.Ctx(), trigger)) }},
		}

		// The least of three counts leaves out background work, such as a checkpoint.
		count := func(run func()) int { return min(allocations(run), allocations(run), allocations(run)) }
		var few []int
		for _, pass := range passes {
			few = append(few, count(pass.run))
		}
		for range workers {
			m.Session("t*")
		}
		for i, pass := range passes {
			if more := count(pass.run) - few[i]; more >= pass.perWorker*workers {
				t.Errorf("%s: %d more workers cost %d allocations, want fewer than %d each", pass.name, workers, more, pass.perWorker)
			}
		}
	})
}

func TestIdleConnectionsNeedLittleMemory(t *testing.T) {
	const connections = 200
	const preface = "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n" + "\x00\x00\x00\x04\x00\x00\x00\x00\x00" // and empty settings
	heap := func() int {
		var stats runtime.MemStats
		runtime.GC()
		runtime.GC() // empties the pools
		runtime.ReadMemStats(&stats)
		return int(stats.HeapAlloc)
	}

	m := servertest.Start(t, rpctest.OverTCP)
	before := heap()
	for range connections {
		conn := m.Dial(m.Server.APIAddr())
		m.Must(conn.Write([]byte(preface)))
		m.Must(conn.Read(make([]byte, 100)))
	}
	if each := (heap() - before) / connections; each > 64<<10 {
		t.Errorf("an idle connection takes %d KiB, want at most 64", each>>10)
	}
}
