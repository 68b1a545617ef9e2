package chaos

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// isolatedVariable is set in the environment of the process that runs in its own namespaces.
const isolatedVariable = "CHAOS_ISOLATED"

// These addresses exist only inside the run's network namespaces.
const (
	hubAddress    = "10.83.7.254"
	memberAddress = "10.83.7.%d"
	memberSubnet  = "10.83.7.0/25" // excludes the hub
	diskBytes     = 1 << 30        // per member
	// blackHole is a hardware address that no interface has. Packets sent to it are dropped, which breaks a link in one direction.
	blackHole = "02:00:00:00:00:ff"
)

// runIsolated runs this program again with the same arguments in new network and mount namespaces, and returns its exit code. The
// namespaces and their mounts disappear however the program ends. ran is false if the namespaces cannot be created or the program already
// runs in them.
func runIsolated() (code int, ran bool) {
	if os.Getenv(isolatedVariable) != "" || os.Geteuid() != 0 {
		return 0, false
	}
	runtime.LockOSThread() // Pdeathsig fires when the thread that started the child exits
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
		_ = again.Wait() // the exit code is read below
	}()
	for {
		select {
		case s := <-signals:
			_ = again.Process.Signal(s) // the child may have just exited
		case <-ended:
			return again.ProcessState.ExitCode(), true
		}
	}
}

// isolatedNetwork gives each member its own network namespace and a small disk.
type isolatedNetwork struct {
	disks [size]string

	delayLine  *os.File     // a TUN device that returns each packet after delay; may be nil
	delay      atomic.Int64 // in nanoseconds
	forwarding sync.WaitGroup
}

// newIsolatedNetwork sets up the namespaces. If that is impossible, it returns nil and the reason.
func newIsolatedNetwork(ctx context.Context) (*isolatedNetwork, error) {
	if os.Getenv(isolatedVariable) == "" {
		return nil, errors.New("the steps that need network namespaces and small disks are left out: only root can make them")
	}
	if err := syscall.Mount("", "/", "", syscall.MS_REC|syscall.MS_PRIVATE, ""); err != nil {
		return nil, fmt.Errorf("make mounts private: %w", err)
	}
	if err := syscall.Mount("tmpfs", "/run", "tmpfs", 0, ""); err != nil { // ip keeps namespace names under /run
		return nil, fmt.Errorf("mount /run: %w", err)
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
		return fmt.Errorf("%w: ip %v: %w: %s", errHarness, args, err, out)
	}
	return nil
}

// tc runs traffic control commands in the namespace of a member, or in that of the hub if namespace is empty.
func tc(ctx context.Context, namespace string, commands ...string) error {
	cmd := exec.CommandContext(ctx, "tc", "-batch", "-")
	if namespace != "" {
		cmd.Args = slices.Insert(cmd.Args, 1, "-n", namespace)
	}
	cmd.Stdin = strings.NewReader(strings.Join(commands, "\n") + "\n")
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("%w: tc %q: %w: %s", errHarness, commands, err, out)
	}
	return nil
}

// throttle limits the traffic between member i and its peers to rate bits per second in each direction, until unthrottle is called.
func (a *isolatedNetwork) throttle(ctx context.Context, i int, rate uint64) error {
	limit := func(device, peerField string) []string {
		commands := []string{ // htb only selects the packets; it passes unselected ones without a limit
			"qdisc add dev " + device + " root handle 1: htb",
			"class add dev " + device + " parent 1: classid 1:1 htb rate 10gbit quantum 60000",
			fmt.Sprintf("qdisc add dev %s parent 1:1 tbf rate %dbit burst 16k latency 50ms", device, rate),
		}
		for _, peer := range others(i) {
			commands = append(commands,
				fmt.Sprintf("filter add dev %s parent 1: protocol ip u32 match ip %s %s flowid 1:1", device, peerField, addressOf(peer)))
		}
		return commands
	}
	return errors.Join(tc(ctx, "", limit(name(i), "src")...), tc(ctx, name(i), limit("eth0", "dst")...))
}

func (a *isolatedNetwork) unthrottle(ctx context.Context, i int) error {
	return errors.Join(tc(ctx, "", "qdisc del dev "+name(i)+" root"), tc(ctx, name(i), "qdisc del dev eth0 root"))
}

// openDelayLine makes the hub pass the packets that it routes through this process, because many kernels lack netem.
func (a *isolatedNetwork) openDelayLine(ctx context.Context) error {
	const device, capacity = "delay", 1 << 14 // in packets
	request, err := unix.NewIfreq(device)
	if err != nil {
		return err
	}
	request.SetUint16(unix.IFF_TUN | unix.IFF_NO_PI)
	fd, err := unix.Open("/dev/net/tun", unix.O_RDWR|unix.O_NONBLOCK|unix.O_CLOEXEC, 0)
	if err != nil {
		return fmt.Errorf("open /dev/net/tun: %w", err)
	}
	if err := unix.IoctlIfreq(fd, unix.TUNSETIFF, request); err != nil {
		return errors.Join(fmt.Errorf("create a TUN device: %w", err), unix.Close(fd))
	}
	a.delayLine = os.NewFile(uintptr(fd), device)
	a.forwarding.Go(func() { a.forward(capacity) })
	set := func(key, value string) error { return os.WriteFile("/proc/sys/net/ipv4/"+key, []byte(value), 0) } // in the hub's namespace
	return errors.Join(
		set("ip_forward", "1"), set("conf/all/rp_filter", "0"), set("conf/"+device+"/rp_filter", "0"),
		ip(ctx, "link", "set", device, "txqueuelen", strconv.Itoa(capacity), "up"),
		ip(ctx, "route", "add", "default", "dev", device, "table", "1"), ip(ctx, "rule", "add", "iif", "hub", "table", "1"),
	)
}

// forward returns the packets of the delay line in order, until it is closed.
func (a *isolatedNetwork) forward(capacity int) {
	type packet struct {
		data []byte
		due  time.Time
	}
	packets := make(chan packet, capacity)
	defer close(packets)
	a.forwarding.Go(func() {
		for p := range packets {
			time.Sleep(time.Until(p.due))
			_, _ = a.delayLine.Write(p.data) // TCP retransmits a lost packet
		}
	})
	for buffer := make([]byte, 1<<16); ; {
		n, err := a.delayLine.Read(buffer)
		if err != nil {
			return
		}
		packets <- packet{slices.Clone(buffer[:n]), time.Now().Add(time.Duration(a.delay.Load()))}
	}
}

func (a *isolatedNetwork) setRoundTrip(d time.Duration) { a.delay.Store(int64(d / 2)) }

// divert adds ("add") or deletes ("del") the routes that send the packets between members through the delay line.
func (a *isolatedNetwork) divert(ctx context.Context, verb string) error {
	var errs []error
	for i := range size {
		errs = append(errs, ip(ctx, "-n", name(i), "route", verb, memberSubnet, "via", hubAddress))
	}
	return errors.Join(errs...)
}

// cut drops all packets from one member to another until heal is called.
func (a *isolatedNetwork) cut(ctx context.Context, from, to int) error {
	return ip(ctx, "-n", name(from), "neigh", "replace", addressOf(to), "lladdr", blackHole, "nud", "permanent", "dev", "eth0")
}

func (a *isolatedNetwork) heal(ctx context.Context, from, to int) error {
	return ip(ctx, "-n", name(from), "neigh", "del", addressOf(to), "dev", "eth0")
}

// mount mounts a tmpfs for member i at dir.
func (a *isolatedNetwork) mount(i int, dir string) error {
	if err := os.MkdirAll(dir, 0o750); err != nil {
		return err
	}
	a.disks[i] = dir
	return syscall.Mount("tmpfs", dir, "tmpfs", 0, "size="+strconv.Itoa(diskBytes))
}

// fill shrinks member i's disk to its used size, until empty restores the original size.
//
// The kernel rejects a size below the used one with EINVAL. That happens if the member writes right after the measurement, so fill
// then measures again.
func (a *isolatedNetwork) fill(ctx context.Context, i int) error {
	return retry(ctx, recoveryTimeout, func(context.Context) error {
		var now syscall.Statfs_t
		if err := syscall.Statfs(a.disks[i], &now); err != nil {
			return err
		}
		used := (now.Blocks - now.Bfree) * uint64(now.Bsize)
		return a.resize(i, used)
	})
}

func (a *isolatedNetwork) empty(i int) error { return a.resize(i, diskBytes) }

func (a *isolatedNetwork) resize(i int, bytes uint64) error {
	return syscall.Mount("tmpfs", a.disks[i], "tmpfs", syscall.MS_REMOUNT, "size="+strconv.FormatUint(bytes, 10))
}

// end closes the delay line and unmounts the disks. If keep is not empty, it first copies their contents to that directory.
func (a *isolatedNetwork) end(keep string) error {
	var errs []error
	if a.delayLine != nil {
		errs = append(errs, a.delayLine.Close())
		a.forwarding.Wait()
	}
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
