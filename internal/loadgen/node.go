package loadgen

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/rowlock/rowlock/client"
)

// NodeConfig configures a server that is started for a measurement.
type NodeConfig struct {
	// Binary is the path of the rowlock executable.
	Binary string
	// DataDir is the server's data directory. Close removes it.
	DataDir string
	// Args are appended to the server's command line.
	Args []string
	// Client holds the credentials that Args make necessary.
	Client client.Config
}

// Node is a Rowlock server in a child process.
type Node struct {
	config NodeConfig
	cmd    *exec.Cmd
	addr   string
	http   string        // the HTTP address, which serves the metrics
	exited chan struct{} // closed when the process has exited and its log has been read
	err    error         // the process's exit status; valid once exited is closed
	tail   string        // the last log line; valid once exited is closed
}

const (
	readyTimeout = 60 * time.Second
	stopTimeout  = 30 * time.Second
)

// StartNode starts a server and waits until it is ready. The caller closes it.
func StartNode(ctx context.Context, config NodeConfig) (*Node, error) {
	n := &Node{config: config}
	if err := n.start(ctx); err != nil {
		return nil, errors.Join(err, os.RemoveAll(config.DataDir))
	}
	return n, nil
}

func (n *Node) start(ctx context.Context) error {
	args := append([]string{
		"dev", "--data-dir", n.config.DataDir, "--log-format", "json",
		"--api-addr", "127.0.0.1:0", "--raft-addr", "127.0.0.1:0", "--http-addr", "127.0.0.1:0",
	}, n.config.Args...)
	n.cmd = exec.Command(n.config.Binary, args...)
	n.cmd.Args[0] = "rowlock"
	n.cmd.Env = environment()
	log, err := n.cmd.StderrPipe()
	if err != nil {
		return err
	}
	if err := n.cmd.Start(); err != nil {
		return fmt.Errorf("starting the server: %w", err)
	}
	ready := make(chan string, 1)
	n.exited = make(chan struct{})
	go n.follow(log, ready)
	select {
	case n.addr = <-ready:
		return nil
	case <-n.exited:
		return fmt.Errorf("the server exited before it was ready (%w): %s", n.err, n.tail)
	case <-time.After(readyTimeout):
		return errors.Join(fmt.Errorf("the server wasn't ready after %s", readyTimeout), n.stop())
	case <-ctx.Done():
		return errors.Join(ctx.Err(), n.stop())
	}
}

// environment returns this process's environment without the ROWLOCK_ variables, which are meant
// for other servers.
func environment() []string {
	return slices.DeleteFunc(os.Environ(), func(variable string) bool { return strings.HasPrefix(variable, "ROWLOCK_") })
}

// follow reads the server's log to the end, sends the API address on ready when the server is
// ready, and then waits for the process to exit.
func (n *Node) follow(log io.Reader, ready chan<- string) {
	defer close(n.exited)
	lines := bufio.NewReader(log)
	for {
		text, err := lines.ReadString('\n')
		text = strings.TrimSpace(text)
		if text != "" {
			n.tail = text
			var line struct{ Msg, API, HTTP string }
			if json.Unmarshal([]byte(text), &line) == nil && line.Msg == "ready" {
				n.http = line.HTTP // the send on ready publishes this field
				select {
				case ready <- line.API:
				default:
				}
			}
		}
		if err != nil {
			break
		}
	}
	n.err = n.cmd.Wait()
	if n.err == nil {
		n.err = errors.New("exit code 0")
	}
}

// Client implements Server.
func (n *Node) Client() client.Config {
	config := n.config.Client
	config.Addrs = []string{n.addr}
	return config
}

// PID returns the server's process ID.
func (n *Node) PID() int { return n.cmd.Process.Pid }

// Close stops the server and removes its data.
func (n *Node) Close() error {
	return errors.Join(n.stop(), os.RemoveAll(n.config.DataDir))
}

// stop stops the server gracefully, and kills it if that takes longer than stopTimeout.
func (n *Node) stop() error {
	if err := n.cmd.Process.Signal(syscall.SIGTERM); err != nil && !errors.Is(err, os.ErrProcessDone) {
		return err
	}
	select {
	case <-n.exited:
		return nil
	case <-time.After(stopTimeout):
	}
	err := n.cmd.Process.Kill()
	<-n.exited
	return errors.Join(fmt.Errorf("the server didn't stop within %s", stopTimeout), err)
}

// Restart implements Server.
func (n *Node) Restart(ctx context.Context) (time.Duration, error) {
	if err := n.stop(); err != nil {
		return 0, err
	}
	begin := time.Now()
	err := n.start(ctx)
	return time.Since(begin), err
}

// Memory implements Server.
func (n *Node) Memory() (Memory, bool) {
	m, err := ProcessMemory(n.PID())
	return m, err == nil
}

// CPU implements Server.
func (n *Node) CPU() (time.Duration, bool) {
	used, err := ProcessCPU(n.PID())
	return used, err == nil
}

// Allocations implements Server. It reads the metrics endpoint, and so fails if the endpoint
// requires authentication.
func (n *Node) Allocations(ctx context.Context) (float64, bool) {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+n.http+"/metrics", nil)
	if err != nil {
		return 0, false
	}
	answer, err := http.DefaultClient.Do(request)
	if err != nil {
		return 0, false
	}
	defer answer.Body.Close()
	for lines := bufio.NewScanner(answer.Body); lines.Scan(); {
		if text, ok := strings.CutPrefix(lines.Text(), "go_memstats_mallocs_total "); ok {
			count, err := strconv.ParseFloat(text, 64)
			return count, err == nil
		}
	}
	return 0, false
}

// DataBytes implements Server.
func (n *Node) DataBytes() (total uint64) {
	// Ignore errors, because the server may delete files during the walk.
	_ = filepath.WalkDir(n.config.DataDir, func(_ string, entry fs.DirEntry, err error) error {
		if err == nil && entry.Type().IsRegular() {
			if info, err := entry.Info(); err == nil {
				total += DiskBytes(info)
			}
		}
		return nil
	})
	return total
}
