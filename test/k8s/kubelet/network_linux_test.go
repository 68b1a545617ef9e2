package kubelet

import (
	"bytes"
	"context"
	"fmt"
	"net"
	"os"
	"os/exec"
	"runtime"
	"strings"
	"sync/atomic"
	"testing"

	"golang.org/x/sys/unix"
)

// network is a node's bridge. It has one address for the control plane, and assigns consecutive addresses to pods.
type network struct {
	number int          // 10.number.0.0/16
	next   atomic.Int32 // numbers the pods' addresses
}

// node returns the address of the control plane, the kubelet and DNS.
func (n *network) node() string { return fmt.Sprintf("10.%d.0.1", n.number) }

func (n *network) bridge() string { return fmt.Sprintf("node%d", n.number) }

// ip runs iproute2 commands in the network namespace of the calling thread.
func ip(lines ...string) error {
	command := exec.Command("ip", "-batch", "-")
	command.Stdin = strings.NewReader(strings.Join(lines, "\n") + "\n")
	if out, err := command.CombinedOutput(); err != nil {
		return fmt.Errorf("ip: %w: %s (%s)", err, bytes.TrimSpace(out), strings.Join(lines, "; "))
	}
	return nil
}

func newNetwork(t *testing.T, number int) *network {
	t.Helper()
	n := &network{number: number}
	if err := ip("link add "+n.bridge()+" address 02:00:00:00:00:01 type bridge", "link set "+n.bridge()+" up",
		"addr add "+n.node()+"/16 dev "+n.bridge()); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := ip("link delete " + n.bridge()); err != nil {
			t.Error(err)
		}
	})
	return n
}

// sandbox is a pod's network namespace. It exists until it is closed and its processes have exited.
type sandbox struct {
	namespace *os.File
	link      string // the bridge's end of the veth pair
	address   string
}

// connect creates a namespace with the next address.
func (n *network) connect() (*sandbox, error) {
	next := n.next.Add(1)
	s := &sandbox{link: fmt.Sprintf("p%d-%d", n.number, next), address: fmt.Sprintf("10.%d.%d.%d", n.number, 10+next/200, 1+next%200)}
	err := onThread(func() (err error) {
		if err = unix.Unshare(unix.CLONE_NEWNET); err != nil {
			return fmt.Errorf("unshare: %w", err)
		}
		if s.namespace, err = os.Open("/proc/thread-self/ns/net"); err != nil {
			return err
		}
		return ip("link set lo up", fmt.Sprintf("link add eth0 type veth peer name %s netns %d", s.link, os.Getpid()),
			"addr add "+s.address+"/16 dev eth0", "link set eth0 up")
	})
	if err != nil {
		return nil, err
	}
	return s, ip("link set "+s.link+" master "+n.bridge(), "link set "+s.link+" up")
}

// do runs fn on a thread in the namespace, so that its processes and listeners belong to the namespace.
func (s *sandbox) do(fn func() error) error {
	return onThread(func() error {
		if err := unix.Setns(int(s.namespace.Fd()), unix.CLONE_NEWNET); err != nil {
			return fmt.Errorf("setns: %w", err)
		}
		return fn()
	})
}

// dial connects from inside the namespace.
func (s *sandbox) dial(ctx context.Context, network, address string) (conn net.Conn, err error) {
	err = s.do(func() (err error) {
		conn, err = new(net.Dialer).DialContext(ctx, network, address)
		return err
	})
	return conn, err
}

// unplug disconnects the pod from the bridge.
func (s *sandbox) unplug() error { return ip("link set " + s.link + " down") }

// remove deletes the link, which breaks any remaining connections.
func (s *sandbox) remove() error {
	err := ip("link delete " + s.link)
	s.namespace.Close()
	return err
}

// onThread runs fn on a locked thread, and then returns the thread to the process's network namespace. If that fails, the thread stays
// locked, so the runtime ends it instead of reusing it.
func onThread(fn func() error) error {
	done := make(chan error)
	go func() {
		runtime.LockOSThread()
		home, err := os.Open("/proc/thread-self/ns/net")
		if err != nil {
			runtime.UnlockOSThread()
			done <- err
			return
		}
		defer home.Close()
		err = fn()
		if back := unix.Setns(int(home.Fd()), unix.CLONE_NEWNET); back != nil {
			done <- fmt.Errorf("back to the node: %w (%w)", back, err)
			return
		}
		runtime.UnlockOSThread()
		done <- err
	}()
	return <-done
}
