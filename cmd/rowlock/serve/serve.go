package serve

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"os"
	"os/signal"
	"slices"
	"syscall"
	"time"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/cmd/rowlock/cli"
	"github.com/rowlock/rowlock/internal/base/advice"
	"github.com/rowlock/rowlock/internal/server"
	"github.com/rowlock/rowlock/store"
	"github.com/rowlock/rowlock/worker/exec"
)

// runMember runs a member until ctx is cancelled or the member fails. embedded may be nil.
func runMember(ctx context.Context, p *cli.Program, flags *serveFlags, member memberFlags, embedded *embeddedWorker) error {
	logger, err := flags.log.Logger()
	if err != nil {
		return err
	}
	defer catchSignals()()
	defer exec.ReapOrphans(5 * time.Second)() // A backup's credential helper is a child too.
	if err := flags.check(); err != nil {
		return err
	}
	if err := member.checkCanStart(flags.dataDir); err != nil {
		return err
	}
	logger = logger.With("node_id", member.nodeID) // The members' logs are often merged.
	if err := flags.checkPorts(ctx); err != nil {
		return err
	}
	config, err := flags.config(ctx, p, &member, embedded, logger)
	if err != nil {
		return err
	}
	reload := make(chan os.Signal, 1)
	signal.Notify(reload, syscall.SIGHUP)
	defer signal.Stop(reload)
	config.Reload = reload
	config.OnReady = func(ctx context.Context, s *server.Server, local client.Config) error {
		if cli.IsTerminal(p.Stderr) {
			greet(p.Stderr, s.APIAddr(), s.DashboardURL(), embedded)
		}
		if embedded == nil {
			return nil
		}
		local.Codec = embedded.codec
		return runWorker(ctx, local, embedded.config, embedded.kinds, embedded.handler, nil)
	}
	err = server.Serve(ctx, *config)
	return serveError(flags, member.explainNodeID(flags.dataDir, err))
}

// greet prints the server's addresses and some commands to try.
func greet(w io.Writer, api, dashboard string, embedded *embeddedWorker) {
	shellFlag := ""
	queue := "hello"
	if api != client.DefaultAddr {
		shellFlag = " --addr " + advice.ShellWord(api)
	}
	fmt.Fprintf(w, "\nRowlock is ready: %s for commands and workers. Ctrl-C stops it.\n\n  Dashboard: %s\n\nTry in other terminals:\n", api, dashboard)
	if embedded == nil {
		fmt.Fprintf(w, "  rowlock worker --queues %s --exec 'tr a-z A-Z'%s\n", advice.ShellWord(queue), shellFlag)
	} else {
		queue = slices.Min(slices.Collect(maps.Keys(embedded.config.Queues)))
	}
	fmt.Fprintf(w, "  rowlock enqueue %s --payload '{\"name\":\"ada\"}' --wait%s\n\n", advice.ShellWord(queue), shellFlag)
}

// listener is a listen address and the name of its flag.
type listener struct{ flag, addr string }

func (s *serveFlags) listeners() []listener {
	return []listener{{"api-addr", s.apiAddr}, {"raft-addr", s.raftAddr}, {"http-addr", s.httpAddr}}
}

// checkPorts detects an address that is in use before a new data directory is created. It skips the
// check if the directory has state. The likely cause is then another server on the same directory,
// and the lock error describes that better.
func (s *serveFlags) checkPorts(ctx context.Context) error {
	if _, err := os.Stat(store.Dir(s.dataDir).State()); err == nil {
		return nil
	}
	var config net.ListenConfig
	for _, l := range s.listeners() {
		listener, err := config.Listen(ctx, "tcp", l.addr)
		if err != nil {
			return listenError(l, err)
		}
		if err := listener.Close(); err != nil {
			return err
		}
	}
	return nil
}

func listenError(l listener, err error) error {
	return fmt.Errorf("cannot listen on %s (%s): choose another address with --%s", l.addr, cli.Cause(err), l.flag)
}

// check validates the flags before anything is opened.
func (s *serveFlags) check() error {
	for _, a := range s.listeners() {
		if err := cli.CheckListen(a.addr); err != nil {
			return cli.Usagef("--%s %q: %s", a.flag, a.addr, err)
		}
	}
	if err := s.memory.check(); err != nil {
		return err
	}
	if err := errors.Join(s.vacuum.check(), s.output.check(), s.checkLogStore()); err != nil {
		return err
	}
	if err := s.archive.Check(); err != nil {
		return err
	}
	if err := s.backupRate.Check(); err != nil {
		return err
	}
	if s.scrubEvery != 0 && s.scrubEvery < time.Second {
		return cli.Usagef("--scrub-every %s: want at least 1s, or 0 for never", s.scrubEvery)
	}
	if s.sessionTTL < time.Second {
		return cli.Usagef("--session-ttl %s: want at least 1s", s.sessionTTL)
	}
	if s.events < 0 || s.events > maxEvents {
		return cli.Usagef("--event-buffer %d: want 0 to %d; 0 disables watches on this member", s.events, maxEvents)
	}
	if s.metrics < 1 {
		return cli.Usagef("--metrics-queues %d: want at least 1", s.metrics)
	}
	if info, err := os.Stat(s.dataDir); err == nil && !info.IsDir() {
		return cli.Usagef("--data-dir %s: a file, not a directory", s.dataDir)
	}
	return nil
}

// serveError adds advice to an error from starting or running a member.
func serveError(flags *serveFlags, err error) error {
	if err == nil {
		return nil
	}
	if errors.Is(err, server.ErrAuthRequired) || errors.Is(err, server.ErrJoinRequiresToken) {
		return flags.authRequiredError(err)
	}
	if busy, ok := errors.AsType[*net.OpError](err); ok && busy.Op == "listen" {
		for _, l := range flags.listeners() {
			if busy.Addr != nil && l.addr == busy.Addr.String() {
				return listenError(l, busy)
			}
		}
		return fmt.Errorf("cannot listen on %s (%s): choose another address with --api-addr, "+
			"--raft-addr or --http-addr", busy.Addr, cli.Cause(busy))
	}
	return cli.DataDirError(flags.dataDir, err)
}

// catchSignals prevents two signals from terminating a long-running command, until stop is called.
// SIGHUP conventionally asks a daemon to reload its configuration. SIGPIPE is raised by a write to
// the log after its reader has exited.
//
// The signals are caught rather than ignored, because the programs that a worker runs would inherit
// an ignored disposition.
func catchSignals() (stop func()) {
	signals := make(chan os.Signal, 1)
	signal.Notify(signals, syscall.SIGHUP, syscall.SIGPIPE)
	return func() { signal.Stop(signals) }
}
