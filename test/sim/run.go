package sim

import (
	"cmp"
	"runtime"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/internal/server"
)

// Config describes a simulated cluster. The zero value is three members with the server's defaults.
type Config struct {
	// Members is the number of members that bootstrap the cluster. The default is 3.
	Members int
	// Seed determines the jitter of the network and the disks.
	Seed uint64
	// Backups makes the members archive the log, and take a full backup every five minutes, in Cluster.Destination. Set it in any
	// test that reads backups; such tests run one at a time.
	Backups bool
	// Configure, if set, changes a member's configuration each time that it starts. The type is that of internal/server. The simulator
	// sets Network and Node.DataDir afterwards.
	Configure func(m *Member, c *server.Config)
	// ConfigureClient, if set, changes the configuration of each program's client, for example to add a token.
	ConfigureClient func(p *Program, c *client.Config)
}

// archiveReaders serializes the runs that read archives. Each empties all sync.Pools before it unlocks, because store/archive pools zstd
// decoders, and a decoder has a channel that only the bubble that created it may use.
var archiveReaders sync.Mutex

// Run starts a cluster in a new bubble, waits until all its members are voters, and calls scenario. It then stops the programs and the
// members. The test fails if a member exited by itself, unless the scenario has called Member.Exit.
func Run(t *testing.T, config Config, scenario func(t *testing.T, c *Cluster)) {
	t.Helper()
	if config.Backups {
		archiveReaders.Lock()
		defer archiveReaders.Unlock()
		defer runtime.GC()
		defer runtime.GC() // a sync.Pool keeps its contents for one collection
	}
	events := &timeline{seed: config.Seed}
	defer events.watchForHang(t.Name())()
	synctest.Test(t, func(t *testing.T) {
		events.begin(t)
		c := newCluster(newWorld(t, config.Seed, events), "n", config)
		for range cmp.Or(config.Members, 3) {
			c.Add()
		}
		c.founders = len(c.Members)
		for _, m := range c.Members {
			m.Start()
		}
		c.AwaitVoters(len(c.Members))
		defer func() {
			if t.Failed() {
				c.Logf("the scenario ends, and has failed")
			}
		}()
		scenario(t, c)
	})
}
