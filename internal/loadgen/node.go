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

// NodeConfig says how to start a server for a measurement.
type NodeConfig struct {
	// Binary is rowlock.
	Binary string
	// DataDir is where its data goes. Close removes it.
	DataDir string
	// Args are added to its command line.
	Args []string
	// Client has the credentials that those ask for.
	Client client.Config
}

// Node is a rowlock server in a process of its own.
type Node struct {
	config NodeConfig
	cmd    *exec.Cmd
	addr   string
	http   string        // where its metrics are
	exited chan struct{} // closed when the process has ended and its log is read
	err    error         // of the process, readable after exited
	tail   string        // its last log line, likewise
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

// environment is this process's without the settings of rowlock, which are for other servers.
func environment() []string {
	return slices.DeleteFunc(os.Environ(), func(variable string) bool { return strings.HasPrefix(variable, "ROWLOCK_") })
}

// follow reads the log to its end, tells the API's address when the server is ready, and takes leave of the process.
func (n *Node) follow(log io.Reader, ready chan<- string) {
	defer close(n.exited)
	lines := bufio.NewReader(log)
	for {
		text, err := lines.ReadString('\n')
		if text = strings.TrimSpace(text); text != "" {
			n.tail = text
			var line struct{ Msg, API, HTTP string }
			if json.Unmarshal([]byte(text), &line) == nil && line.Msg == "ready" {
				n.http = line.HTTP // read once ready has told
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

// PID is the server's process ID.
func (n *Node) PID() int { return n.cmd.Process.Pid }

// Close stops the server and removes its data.
func (n *Node) Close() error {
	return errors.Join(n.stop(), os.RemoveAll(n.config.DataDir))
}

// stop stops the server in an orderly way, and with force where that takes too long.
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

// Allocations implements Server: it asks for the metrics, which a secure server doesn't tell everybody.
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
	// Files may go while they are counted.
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
