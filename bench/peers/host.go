package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/rowlock/rowlock/internal/base/sleep"
	"github.com/rowlock/rowlock/internal/loadgen"
	"github.com/rowlock/rowlock/internal/test/cluster"
	"github.com/rowlock/rowlock/internal/test/faultproxy"
)

const (
	// readyTime is how long servers may take to become ready, and readyPause is the interval between checks.
	readyTime  = 3 * time.Minute
	readyPause = 50 * time.Millisecond
	// stopTime is how long a server may take to exit before it is killed.
	stopTime = 10 * time.Second
	// lastPort is below the range that Linux assigns to outgoing connections.
	lastPort = 32_000
)

// host starts and stops the servers of one peer, and owns their data directory.
type host struct {
	dir      string
	programs []string // directories that are searched before PATH
	port     int      // the next port to try
	servers  []*server
	cluster  *cluster.Cluster // Rowlock's members; nil for other peers

	credentials *credentials  // if not nil, the servers require TLS and the secret
	rtt         time.Duration // the round-trip time between members; see memberAddress
	proxies     []*faultproxy.Proxy

	tuning tuning
	cgroup cgroup // limits the CPU time of all servers
	pprof  bool   // Rowlock serves execution traces
}

// server is a running server process.
type server struct {
	name   string
	cmd    *exec.Cmd
	stop   syscall.Signal
	exited chan struct{}
	log    string
}

// missingError reports that a program is not installed.
type missingError struct{ program, install string }

func (e *missingError) Error() string { return e.program + " is not installed: " + e.install }

// program returns the path of a program. It searches h.programs, then the directories that match patterns, and then PATH. install tells the
// user how to get a missing program.
func (h *host) program(name, install string, patterns ...string) (string, error) {
	if name == "rowlock" && h.tuning.binary != "" {
		return filepath.Abs(h.tuning.binary)
	}
	for _, dir := range h.programs {
		if path, err := exec.LookPath(filepath.Join(dir, name)); err == nil {
			return filepath.Abs(path)
		}
	}
	for _, pattern := range patterns {
		found, err := filepath.Glob(filepath.Join(pattern, name))
		if err != nil {
			return "", err
		}
		if len(found) > 0 {
			return found[len(found)-1], nil
		}
	}
	path, err := exec.LookPath(name)
	if err != nil {
		return "", &missingError{name, install}
	}
	return path, nil
}

// ports returns n free loopback ports.
func (h *host) ports(n int) ([]int, error) {
	var free []int
	for ; len(free) < n; h.port++ {
		if h.port > lastPort {
			return nil, fmt.Errorf("no free port is left below %d", lastPort)
		}
		listener, err := net.Listen("tcp", address(h.port))
		if err != nil {
			continue // the port is in use
		}
		_ = listener.Close() // there are no connections to lose
		free = append(free, h.port)
	}
	return free, nil
}

const loopback, behindProxy = "127.0.0.1", "127.0.0.2"

func address(port int) string { return net.JoinHostPort(loopback, strconv.Itoa(port)) }

// memberAddress returns the address at which a member must listen so that the others reach it at address(port). With a delay between
// members, a proxy listens at address(port), and the member gets the same port on another loopback address.
func (h *host) memberAddress(port int) (string, error) {
	if h.rtt == 0 {
		return address(port), nil
	}
	target := net.JoinHostPort(behindProxy, strconv.Itoa(port))
	p, err := startDelayProxy(address(port), target, h.rtt)
	if err != nil {
		return "", err
	}
	h.proxies = append(h.proxies, p)
	return target, nil
}

// run starts a server, which close stops with the given signal. The kernel kills the server if this program exits first.
func (h *host) run(cmd *exec.Cmd, stop syscall.Signal) error {
	s := &server{name: filepath.Base(cmd.Path), cmd: cmd, stop: stop, exited: make(chan struct{})}
	s.log = filepath.Join(h.dir, fmt.Sprintf("%s-%d.log", s.name, len(h.servers)+1))
	log, err := os.Create(s.log)
	if err != nil {
		return err
	}
	defer log.Close() // the child has its own descriptor
	cmd.Stdout, cmd.Stderr = log, log
	if h.cgroup != "" {
		program, args := h.cgroup.wrap(cmd.Path, cmd.Args[1:])
		cmd.Path, cmd.Args = program, append([]string{program}, args...)
	}
	if cmd.SysProcAttr == nil {
		cmd.SysProcAttr = &syscall.SysProcAttr{}
	}
	// A separate process group keeps Ctrl-C from reaching the server, so that this program can stop it and its children.
	cmd.SysProcAttr.Setpgid, cmd.SysProcAttr.Pdeathsig = true, syscall.SIGKILL
	if err := cmd.Start(); err != nil {
		return fmt.Errorf("starting %s: %w", s.name, err)
	}
	h.servers = append(h.servers, s)
	go func() {
		defer close(s.exited)
		_ = cmd.Wait() // the server is expected to exit from a signal
	}()
	return nil
}

// unprivileged makes cmd run as the user nobody, who becomes the owner of dir, because some servers refuse to run as root. It does nothing
// unless this program runs as root.
func unprivileged(cmd *exec.Cmd, dir string) error {
	if os.Getuid() != 0 {
		return nil
	}
	nobody, err := user.Lookup("nobody")
	if err != nil {
		return err
	}
	uid, err := strconv.ParseUint(nobody.Uid, 10, 32)
	if err != nil {
		return err
	}
	gid, err := strconv.ParseUint(nobody.Gid, 10, 32)
	if err != nil {
		return err
	}
	cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: uint32(uid), Gid: uint32(gid)}}
	return os.Chown(dir, int(uid), int(gid))
}

// processes returns the process IDs of the running servers and their descendants.
func (h *host) processes() ([]int, error) {
	stats, err := filepath.Glob("/proc/[0-9]*/stat")
	if err != nil {
		return nil, err
	}
	children := map[int][]int{}
	for _, file := range stats {
		text, err := os.ReadFile(file)
		if err != nil {
			continue // the process has exited
		}
		// The process name is in parentheses and may contain spaces. The state and the parent's ID follow it.
		_, rest, _ := strings.Cut(string(text), ") ")
		var state string
		var parent, process int
		if _, err := fmt.Sscan(rest, &state, &parent); err != nil {
			return nil, fmt.Errorf("%s: %w", file, err)
		}
		if _, err := fmt.Sscan(filepath.Base(filepath.Dir(file)), &process); err != nil {
			return nil, fmt.Errorf("%s: %w", file, err)
		}
		children[parent] = append(children[parent], process)
	}
	var found []int
	for _, s := range h.servers {
		select {
		case <-s.exited:
		default:
			found = append(found, s.cmd.Process.Pid)
		}
	}
	if h.cluster != nil {
		for i := range h.cluster.Members {
			if node := h.cluster.Node(i); node.Process != nil {
				found = append(found, node.PID())
			}
		}
	}
	for i := 0; i < len(found); i++ {
		found = append(found, children[found[i]]...)
	}
	return found, nil
}

// await polls until serves returns nil. It fails if a server exits or readyTime passes.
func (h *host) await(ctx context.Context, serves func(ctx context.Context) error) error {
	ctx, cancel := context.WithTimeout(ctx, readyTime)
	defer cancel()
	for {
		err := serves(ctx)
		if err == nil {
			return nil
		}
		for _, s := range h.servers {
			select {
			case <-s.exited:
				return fmt.Errorf("%s exited before it was ready: %s", s.name, s.tail())
			default:
			}
		}
		select {
		case <-ctx.Done():
			if errors.Is(ctx.Err(), context.Canceled) {
				return context.Cause(ctx)
			}
			return fmt.Errorf("not ready after %s: %w", readyTime, err)
		case <-time.After(readyPause):
		}
	}
}

// awaitIdle waits until the servers have been nearly idle for a second, but not longer than stopTime.
func (h *host) awaitIdle(ctx context.Context) error {
	const idleCPU = 150 * time.Millisecond
	var before time.Duration
	for start := time.Now(); time.Since(start) < stopTime; {
		processes, err := h.processes()
		if err != nil {
			return err
		}
		var used time.Duration
		for _, process := range processes {
			own, _ := loadgen.ProcessCPU(process) // a child may have exited
			used += own
		}
		if before > 0 && (used-before).Abs() < idleCPU {
			break
		}
		before = max(used, 1)
		if err := sleep.For(ctx, time.Second); err != nil {
			return err
		}
	}
	return nil
}

// tail returns the end of the server's log.
func (s *server) tail() string {
	const maxBytes = 1000
	text, err := os.ReadFile(s.log)
	if err != nil {
		return err.Error()
	}
	text = bytes.TrimSpace(text)
	return string(text[max(0, len(text)-maxBytes):])
}

// close stops the servers and removes their data.
func (h *host) close() error {
	for _, p := range h.proxies {
		p.Close()
	}
	if h.cluster != nil {
		if err := h.cluster.Close(); err != nil {
			return err
		}
		h.cluster = nil
	}
	all, err := h.processes() // some servers start children in another process group
	if err != nil {
		return err
	}
	for _, s := range h.servers {
		_ = s.cmd.Process.Signal(s.stop) // it may have exited already
	}
	for _, s := range h.servers {
		select {
		case <-s.exited:
		case <-time.After(stopTime):
		}
	}
	for _, process := range all {
		if err := syscall.Kill(process, syscall.SIGKILL); err != nil && !errors.Is(err, syscall.ESRCH) {
			return fmt.Errorf("killing process %d: %w", process, err)
		}
	}
	for _, s := range h.servers {
		<-s.exited
	}
	return errors.Join(h.cgroup.remove(), os.RemoveAll(h.dir))
}

// output runs a program that prints its version, and returns the output.
func output(ctx context.Context, program string, args ...string) string {
	text, err := exec.CommandContext(ctx, program, args...).CombinedOutput()
	if err != nil {
		return "unknown version"
	}
	return strings.TrimSpace(string(text))
}
