package chaos

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/rowlock/rowlock/internal/base/excerpt"
	"github.com/rowlock/rowlock/internal/test/cluster"
	"github.com/rowlock/rowlock/internal/test/process"
)

// commandTimeout limits each rowlock command.
const commandTimeout = 3 * time.Minute

// processes is a Cluster of real processes. It saves and checks the log of every run of a member, and detects unexpected exits.
type processes struct {
	*cluster.Cluster
	dir      string           // holds the data directories
	logs     string           // the directory for the members' logs
	archives string           // the destination of backups and the log archive
	network  *isolatedNetwork // nil if the members listen on loopback
	diverted bool             // packets between members pass through the delay line
	disks    *slowDisks       // nil unless needsSlowDisks is met

	memoryLimit atomic.Int64 // the --memory-limit of smallMember from its next start on; 0 means none
	runs        atomic.Int64 // numbers the log files

	mu       sync.Mutex             // guards expected
	expected map[*process.Node]bool // the runs whose exit is expected
}

// newProcesses allocates the members and starts none of them. If network is not nil, each gets its own network namespace and disk.
func newProcesses(network *isolatedNetwork, binary, dir, logs string, flags ...string) (*processes, error) {
	members, err := cluster.New(binary, dir, size, flags...)
	if err != nil {
		return nil, err
	}
	c := &processes{Cluster: members, dir: dir, logs: logs, network: network, expected: map[*process.Node]bool{}}
	c.Timeout, c.Customize = recoveryTimeout, c.customize
	for i, m := range c.Members {
		m.DataDir = filepath.Join(dir, m.ID, "data")
		if network != nil {
			if err := network.mount(i, filepath.Dir(m.DataDir)); err != nil {
				return nil, err
			}
			m.API, m.Raft, m.HTTP = addressOf(i)+":7300", addressOf(i)+":7301", addressOf(i)+":7302"
		}
	}
	return c, nil
}

// customize completes the command of member i. Member 0 uses a different log store from the others, so that a run covers both.
func (c *processes) customize(i int, cmd *cluster.Command) {
	logStore := "wal"
	if i == 0 {
		logStore = "bolt"
	}
	cmd.Args = slices.Concat(cmd.Args, []string{"--log-store", logStore}, c.memoryFlags(i))
	cmd.Env = append(cmd.Env, clockOffsetVariable+"="+c.file(i, "clock"))
	if c.network != nil { // --insecure is safe because nothing else can reach this network
		cmd.Path, cmd.Args = "ip", slices.Concat([]string{"netns", "exec", name(i), cmd.Path}, cmd.Args, []string{"--insecure"})
	}
	cmd.Path, cmd.Args = "sh", slices.Concat([]string{"-c", `echo $$ >"$0" && exec "$@"`, c.file(i, "pid"), cmd.Path}, cmd.Args)
}

// file returns the path of a file about member i. It is not on the member's disk, which may be full.
func (c *processes) file(i int, extension string) string {
	return filepath.Join(c.logs, fmt.Sprintf("%s-%s.%s", filepath.Base(c.dir), name(i), extension))
}

// signal signals member i, which must be running. Unlike Node, it also reaches a member that is not ready yet.
func (c *processes) signal(i int, s syscall.Signal) error {
	text, err := os.ReadFile(c.file(i, "pid"))
	if err != nil {
		return err
	}
	pid, err := strconv.Atoi(strings.TrimSpace(string(text)))
	if err != nil {
		return err
	}
	return syscall.Kill(pid, s)
}

// Dial implements Cluster.
func (c *processes) Dial(ctx context.Context, addr string) (net.Conn, error) {
	return new(net.Dialer).DialContext(ctx, "tcp", addr)
}

// Kill sends SIGKILL to member i, and saves and checks its log. It fails if the member had already exited unexpectedly.
func (c *processes) Kill(i int) error {
	n := c.Node(i)
	if n.Process == nil {
		return nil
	}
	c.mu.Lock()
	again := c.expected[n]
	c.expected[n] = true
	c.mu.Unlock()
	if again {
		return nil
	}
	if early := exitError(n); early != nil {
		return fmt.Errorf("member %s: %w", name(i), early)
	}
	if err := n.Kill(); err != nil {
		return err
	}
	return c.saveLog(i, n)
}

// saveLog saves and checks the log of a run of member i.
func (c *processes) saveLog(i int, n *process.Node) error {
	file := filepath.Join(c.logs, fmt.Sprintf("%s-%s-%d.log", filepath.Base(c.dir), name(i), c.runs.Add(1)))
	log := n.Stderr.String()
	if err := os.WriteFile(file, []byte(log), 0o600); err != nil {
		return err
	}
	return checkLog(name(i), log)
}

// expectExit records that the exit of member i was expected.
func (c *processes) expectExit(i int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.expected[c.Node(i)] = true
}

// checkLog returns an error if a log reports diverged state, a panic or a fatal error.
func checkLog(member, log string) error {
	for line := range strings.Lines(log) {
		for _, sign := range []string{"state differs", "states differ", "panic: ", "fatal error: "} {
			if strings.Contains(line, sign) {
				return fmt.Errorf("member %s logged: %s", member, strings.TrimSpace(line))
			}
		}
	}
	return nil
}

// exitError returns an error with the last log lines if n has exited.
func exitError(n *process.Node) error {
	select {
	case <-n.Exited():
		lines := strings.Split(strings.TrimSpace(n.Stderr.String()), "\n")
		return fmt.Errorf("unexpected exit; last log lines:\n%s", strings.Join(lines[max(0, len(lines)-15):], "\n"))
	default:
		return nil
	}
}

// checkAlive returns an error if any member has exited unexpectedly.
func (c *processes) checkAlive() error {
	for i := range size {
		n := c.Node(i)
		c.mu.Lock()
		expected := n.Process == nil || c.expected[n]
		c.mu.Unlock()
		if expected {
			continue
		}
		if err := exitError(n); err != nil {
			return fmt.Errorf("member %s: %w", name(i), err)
		}
	}
	return nil
}

// Close kills all members and releases the cluster's resources.
func (c *processes) Close() error {
	var errs []error
	for i := range size {
		errs = append(errs, c.Kill(i))
	}
	return errors.Join(append(errs, c.Cluster.Close())...)
}

// commandResult is the exit code and output of a command.
type commandResult struct {
	code           int
	stdout, stderr string
}

// short returns the end of the output as one line.
func (a commandResult) short() string {
	text := strings.Join(strings.Fields(a.stdout+" "+a.stderr), " ")
	if len(text) > 160 {
		text = "…" + excerpt.Tail(text, 160)
	}
	return text
}

// command runs a rowlock command with the addresses of all members, listing the given member first.
func (c *processes) command(ctx context.Context, through int, args ...string) (commandResult, error) {
	ctx, cancel := context.WithTimeoutCause(ctx, commandTimeout, fmt.Errorf("%w after %s", cluster.ErrTimeout, commandTimeout))
	defer cancel()
	code, stdout, stderr, err := process.Run(ctx, c.Binary, process.Options{
		Args: args, Env: []string{"ROWLOCK_ADDR=" + strings.Join(c.AddrsFrom(through), ","), "TMPDIR=" + filepath.Dir(c.dir)},
	})
	if err != nil {
		return commandResult{}, fmt.Errorf("rowlock %s: %w", strings.Join(args, " "), err)
	}
	return commandResult{code, stdout, stderr}, nil
}

// status holds the fields of `rowlock cluster status` that the restore steps need.
type status struct {
	AppliedIndex   uint64    `json:"applied_index"`
	SuspendedSince time.Time `json:"suspended_since"`
	Timeline       struct {
		ID string `json:"id"`
	} `json:"timeline"`
}

// status returns the status of member i.
func (c *processes) status(ctx context.Context, i int) (s status, err error) {
	a, err := c.command(ctx, i, "cluster", "status", "-o", "json", "--addr", c.Members[i].API)
	if err == nil && a.code != 0 {
		err = fmt.Errorf("status of %s: exit code %d: %s", name(i), a.code, a.stderr)
	}
	if err != nil {
		return s, err
	}
	return s, json.Unmarshal([]byte(a.stdout), &s)
}
