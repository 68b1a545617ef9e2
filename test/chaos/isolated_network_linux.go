package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"runtime"
	"strconv"
	"syscall"
)

// isolatedVariable tells the program that it runs in namespaces of its own.
const isolatedVariable = "CHAOS_ISOLATED"

// The addresses in the run's own network, which nothing outside of it has or reaches.
const (
	hubAddress    = "10.83.7.254"
	memberAddress = "10.83.7.%d"
	diskBytes     = 1 << 30 // of each member
	// nobody is a hardware address that no interface has: what is sent there is lost, as on a cable that broke in one direction.
	nobody = "02:00:00:00:00:ff"
)

// runIsolated runs this program again in a network and a file system table of its own, with the same arguments, and returns its exit code.
// Whatever it mounts and however it ends, nothing of it is left. False: it isn't possible here, or is the case already.
func runIsolated() (code int, ran bool) {
	if os.Getenv(isolatedVariable) != "" || os.Geteuid() != 0 {
		return 0, false
	}
	runtime.LockOSThread() // the child ends with the thread that started it
	defer runtime.UnlockOSThread()
	again := exec.Command("/proc/self/exe", os.Args[1:]...)
	again.Env = append(os.Environ(), isolatedVariable+"=1")
	again.Stdin, again.Stdout, again.Stderr = os.Stdin, os.Stdout, os.Stderr
	again.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWNET | syscall.CLONE_NEWNS, Pdeathsig: syscall.SIGKILL}
	signals := make(chan os.Signal, 1)
	signal.Notify(signals, os.Interrupt, syscall.SIGTERM)
	defer signal.Stop(signals)
	if err := again.Start(); err != nil {
		return 0, false
	}
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		_ = again.Wait() // its exit code tells
	}()
	for {
		select {
		case s := <-signals:
			_ = again.Process.Signal(s) // it may have just ended
		case <-ended:
			return again.ProcessState.ExitCode(), true
		}
	}
}

// isolatedNetwork is a network with a namespace for each member, and small disks.
type isolatedNetwork struct{ disks [size]string }

// newIsolatedNetwork is nil where the run has no namespaces of its own, and says why.
func newIsolatedNetwork(ctx context.Context) (*isolatedNetwork, error) {
	if os.Getenv(isolatedVariable) == "" {
		return nil, errors.New("the steps that need network namespaces and small disks are left out: only root can make them")
	}
	if err := syscall.Mount("", "/", "", syscall.MS_REC|syscall.MS_PRIVATE, ""); err != nil {
		return nil, fmt.Errorf("keep mounts apart: %w", err)
	}
	if err := syscall.Mount("tmpfs", "/run", "tmpfs", 0, ""); err != nil { // where ip keeps the namespaces' names
		return nil, fmt.Errorf("mount a place for the namespaces' names: %w", err)
	}
	commands := [][]string{
		{"link", "set", "lo", "up"}, {"link", "add", "hub", "type", "bridge"}, {"addr", "add", hubAddress + "/24", "dev", "hub"}, {"link", "set", "hub", "up"},
	}
	for i := range size {
		n := name(i)
		commands = append(commands, [][]string{
			{"netns", "add", n},
			{"link", "add", n, "type", "veth", "peer", "name", "eth0", "netns", n}, {"link", "set", n, "master", "hub", "up"},
			{"-n", n, "addr", "add", addressOf(i) + "/24", "dev", "eth0"}, {"-n", n, "link", "set", "eth0", "up"}, {"-n", n, "link", "set", "lo", "up"},
		}...)
	}
	for _, args := range commands {
		if err := ip(ctx, args...); err != nil {
			return nil, fmt.Errorf("the steps that need network namespaces and small disks are left out: %w", err)
		}
	}
	return &isolatedNetwork{}, nil
}

func addressOf(i int) string { return fmt.Sprintf(memberAddress, i+1) }

func ip(ctx context.Context, args ...string) error {
	if out, err := exec.CommandContext(ctx, "ip", args...).CombinedOutput(); err != nil {
		return fmt.Errorf("ip %v: %w: %s", args, err, out)
	}
	return nil
}

// cut loses what one member sends to another; heal ends that.
func (a *isolatedNetwork) cut(ctx context.Context, from, to int) error {
	return ip(ctx, "-n", name(from), "neigh", "replace", addressOf(to), "lladdr", nobody, "nud", "permanent", "dev", "eth0")
}

func (a *isolatedNetwork) heal(ctx context.Context, from, to int) error {
	return ip(ctx, "-n", name(from), "neigh", "del", addressOf(to), "dev", "eth0")
}

// mount gives a member a disk of its own.
func (a *isolatedNetwork) mount(i int, dir string) error {
	if err := os.MkdirAll(dir, 0o750); err != nil {
		return err
	}
	a.disks[i] = dir
	return syscall.Mount("tmpfs", dir, "tmpfs", 0, "size="+strconv.Itoa(diskBytes))
}

// fill leaves no room on a member's disk; empty gives it back.
func (a *isolatedNetwork) fill(i int) error {
	var now syscall.Statfs_t
	if err := syscall.Statfs(a.disks[i], &now); err != nil {
		return err
	}
	return a.resize(i, (now.Blocks-now.Bfree)*uint64(now.Bsize))
}

func (a *isolatedNetwork) empty(i int) error { return a.resize(i, diskBytes) }

func (a *isolatedNetwork) resize(i int, bytes uint64) error {
	return syscall.Mount("tmpfs", a.disks[i], "tmpfs", syscall.MS_REMOUNT, "size="+strconv.FormatUint(bytes, 10))
}

// end takes the disks away. What is on them is copied to keep first, unless that is empty.
func (a *isolatedNetwork) end(keep string) error {
	var errs []error
	for i, disk := range a.disks {
		if disk == "" {
			continue
		}
		if keep != "" {
			errs = append(errs, os.CopyFS(filepath.Join(keep, name(i)), os.DirFS(disk)))
		}
		errs = append(errs, syscall.Unmount(disk, syscall.MNT_DETACH))
	}
	return errors.Join(errs...)
}
