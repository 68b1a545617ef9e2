package serve

import (
	"github.com/spf13/cobra"

	"github.com/rowlock/rowlock/cmd/rowlock/cli"
	"github.com/rowlock/rowlock/internal/server"
)

// memoryFlags set the memory limit and tune the garbage collector. GOMEMLIMIT and GOGC take
// precedence.
type memoryFlags struct {
	p         *cli.Program
	gcPercent int
	limit     cli.ByteSize
}

func newMemoryFlags(p *cli.Program, cmd *cobra.Command) *memoryFlags {
	m := &memoryFlags{p: p}
	cmd.Flags().IntVar(&m.gcPercent, "gc-percent", 0, "heap growth in percent that starts a garbage collection; 0 adapts it to the heap")
	cmd.Flags().Var(&m.limit, "memory-limit", "memory to stay within, such as 2GiB; new tasks are refused when the backlog needs "+
		"about a third of it (default: three quarters of the container's limit or of the machine's memory; at least 64MiB)")
	cli.Settings(cmd.Flags(), "gc-percent", "memory-limit")
	return m
}

func (m *memoryFlags) check() error {
	if m.gcPercent != 0 && m.gcPercent < 10 {
		return cli.Usagef("--gc-percent %d: want 0 or at least 10", m.gcPercent)
	}
	return nil
}

func (m *memoryFlags) config() *server.MemoryConfig {
	return &server.MemoryConfig{
		Limit: int64(m.limit), GCPercent: m.gcPercent,
		KeepLimit: m.p.Getenv("GOMEMLIMIT") != "", KeepGCPercent: m.p.Getenv("GOGC") != "",
	}
}
