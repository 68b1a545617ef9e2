//go:build system

package runbook

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/rowlock/rowlock/internal/test/cluster"
	"github.com/rowlock/rowlock/internal/test/process"
)

const members = 3

// waitTimeout limits each wait.
const waitTimeout = cluster.DefaultTimeout

// deployment is the cluster and the workers that a page runs against. The page's shell sends it one request at a time.
type deployment struct {
	*cluster.Cluster // has one spare member, for a page that adds one

	t       *testing.T
	dir     string
	names   *strings.Replacer // replaces the addresses and paths of the pages with the real ones
	real    *strings.Replacer // the reverse of names
	workers map[string]*process.Process

	sessions sync.WaitGroup // the goroutines that kill the processes of exited workers

	binaries    map[string]string // by version; see useVersion
	credentials []string          // environment variables; see issueCredentials
}

// newDeployment starts a cluster of a version; see useVersion.
func newDeployment(t *testing.T, version string) *deployment {
	t.Helper()
	dir := shortDir(t)
	d := &deployment{Cluster: cluster.ForTest(t, binary, members+1), t: t, dir: dir, workers: map[string]*process.Process{}}
	d.binaries = map[string]string{"current": binary}
	d.BootstrapExpect, d.Join = members, d.Addrs()[:members]
	for i, m := range d.Members {
		m.ID, m.DataDir = fmt.Sprintf("rowlock-%d", i), filepath.Join(dir, "data", strconv.Itoa(i))
	}
	d.Customize = func(_ int, cmd *cluster.Command) { cmd.Path = d.program() }
	if err := errors.Join(os.Mkdir(filepath.Dir(d.program()), 0o700), d.useVersion(version)); err != nil {
		t.Fatal(err)
	}
	d.translate()
	d.issueCredentials()
	t.Cleanup(d.killWorkers)
	if err := d.start(nil, 0, 1, 2); err != nil {
		t.Fatal(err)
	}
	return d
}

// program returns the path of the link to the binary in use.
func (d *deployment) program() string { return filepath.Join(d.dir, "bin", "rowlock") }

// useVersion makes later commands and starts use the "current" source or the "last" release.
func (d *deployment) useVersion(version string) error {
	if version == "last" && d.binaries[version] == "" {
		releases, err := process.Releases(d.t.Context())
		if err != nil {
			return err
		}
		if d.binaries[version], err = process.BuildReleased(d.t.Context(), d.t.TempDir(), releases[len(releases)-1].Commit); err != nil {
			return err
		}
	}
	if d.binaries[version] == "" {
		return fmt.Errorf("version %q: want current or last", version)
	}
	return errors.Join(os.RemoveAll(d.program()), os.Symlink(d.binaries[version], d.program()))
}

// start starts members with additional flags.
func (d *deployment) start(flags []string, members ...int) error {
	d.Flags = append(d.productionFlags(), flags...)
	return d.Start(d.t.Context(), members...)
}

// productionFlags returns the server flags that the production checklist asks for. Only the archive interval is shorter than the default.
func (d *deployment) productionFlags() []string {
	in := func(name string) string { return filepath.Join(d.dir, name) }
	return []string{
		"--tls-cert", in("server.pem"), "--tls-key", in("server.key"), "--tls-ca", in("ca/ca.pem"), "--bootstrap-token-file", in("bootstrap.token"),
		"--backup-to", in("backups"), "--archive-to", in("backups"), "--archive-every", "500ms",
		"--backup-recipients-file", in("keys/backup.agepub"), "--backup-sign-key", in("keys/backup-sign.key"),
		"--backup-identity", in("keys/backup.agekey"), "--backup-verify-key", in("keys/backup-sign.pub"),
	}
}

// shortDir returns a temporary directory with a short path, because rowlock truncates long paths in its output.
func shortDir(t *testing.T) string {
	t.Helper()
	dir, err := os.MkdirTemp("", "page") //nolint:usetesting // t.TempDir has the name of the test in it
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := os.RemoveAll(dir); err != nil {
			t.Error(err)
		}
	})
	return dir
}

// translate builds the mapping between the addresses and paths in the pages and the real ones.
func (d *deployment) translate() {
	backups := filepath.Join(d.dir, "backups")
	pairs := []string{"/var/backups/rowlock", backups}
	for i := len(d.Members) - 1; i >= 0; i-- { // longer paths come first
		host := fmt.Sprintf("rowlock-%d.rowlock-members:", i)
		pairs = append(pairs, host+"7300", d.Members[i].API, host+"7301", d.Members[i].Raft, host+"7302", d.Members[i].HTTP)
		if i > 0 {
			pairs = append(pairs, fmt.Sprintf("/var/lib/rowlock-%d", i), d.Members[i].DataDir)
		}
	}
	pairs = append(pairs, "/var/lib/rowlock", d.Members[0].DataDir)
	spare := d.Members[members] // also serves as the copy in a drill
	pairs = append(pairs, "/srv/drill", spare.DataDir, "127.0.0.1:7400", spare.API, "127.0.0.1:7401", spare.Raft)
	back := make([]string, len(pairs))
	for i := 0; i < len(pairs); i += 2 {
		back[i], back[i+1] = pairs[i+1], pairs[i]
	}
	d.names, d.real = strings.NewReplacer(pairs...), strings.NewReplacer(back...)
}

// member implements the member command of setups and checks.
func (d *deployment) member(verb, number string, flags []string) error {
	if verb == "start" && number == "all" {
		return d.start(flags, 0, 1, 2)
	}
	if verb == "crashed" && number == "any" {
		return d.crashed(strings.Join(flags, " "))
	}
	i, err := strconv.Atoi(number)
	if err != nil || i < 0 || i > members {
		return fmt.Errorf("member %q: want 0 to %d", number, members)
	}
	n := d.Node(i)
	switch {
	case verb == "start":
		return d.start(flags, i)
	case verb == "wipe":
		return os.RemoveAll(d.Members[i].DataDir)
	case n.Process == nil:
		return fmt.Errorf("member %d doesn't run", i)
	case verb == "kill":
		return n.Kill()
	case verb == "stop":
		return stop(n.Process)
	}
	return fmt.Errorf("member %s: want start, stop, kill or wipe", verb)
}

// crashed succeeds if a member has exited after printing the text.
func (d *deployment) crashed(text string) error {
	for i := range d.Members {
		n := d.Node(i)
		if n.Process == nil || !strings.Contains(n.Stderr.String(), text) {
			continue
		}
		select {
		case <-n.Exited():
			return nil
		default:
		}
	}
	return fmt.Errorf("no member has exited with %q", text)
}

// worker implements the worker command of setups and checks.
func (d *deployment) worker(verb, name string, flags []string) error {
	w := d.workers[name]
	switch {
	case verb == "start":
		return d.startWorker(name, flags)
	case w == nil:
		return fmt.Errorf("there is no worker %s", name)
	case verb == "kill":
		return w.Kill()
	case verb == "stop":
		return stop(w)
	case verb == "wait":
		ctx, cancel := context.WithTimeout(context.Background(), waitTimeout)
		defer cancel()
		code, err := w.Wait(ctx)
		if err == nil && code != 0 {
			err = fmt.Errorf("worker %s ended with %d: %s", name, code, w.Stderr)
		}
		return err
	}
	return fmt.Errorf("worker %s: want start, stop, kill or wait", verb)
}

// startWorker starts a worker, after killing any earlier worker of that name. When the worker exits,
// the processes of its tasks are killed.
func (d *deployment) startWorker(name string, flags []string) error {
	if earlier := d.workers[name]; earlier != nil {
		if err := earlier.Kill(); err != nil {
			return err
		}
	}
	args := []string{"worker", "--name", name, "--addr", strings.Join(d.Join, ",")}
	w, err := process.Start(d.program(), process.Options{
		Args:   append(args, flags...),
		Dir:    d.dir,
		Env:    d.environment(),
		Change: inNewSession,
	})
	if err != nil {
		return err
	}
	d.workers[name] = w
	d.sessions.Go(func() {
		<-w.Exited()
		killSession(w.PID())
	})
	return nil
}

// environment returns the variables for commands and workers, which provide rowlock, jq, the cluster's addresses and an admin's
// credentials, as in the runbook's README.
func (d *deployment) environment() []string {
	return append([]string{
		"PATH=" + filepath.Dir(d.program()) + ":" + tools + ":" + os.Getenv("PATH"),
		"ROWLOCK_ADDR=" + strings.Join(d.Join, ","), "PAGE_DIR=" + d.dir, "HOME=" + d.dir,
	}, d.credentials...)
}

func stop(p *process.Process) error {
	ctx, cancel := context.WithTimeout(context.Background(), waitTimeout)
	defer cancel()
	if err := p.Signal(syscall.SIGTERM); err != nil {
		return err
	}
	_, err := p.Wait(ctx)
	return err
}

// killWorkers kills the workers and their tasks' processes, and prints the workers' logs if the test failed.
func (d *deployment) killWorkers() {
	defer d.sessions.Wait()
	for name, w := range d.workers {
		if err := w.Kill(); err != nil {
			d.t.Error(err)
		}
		if d.t.Failed() {
			d.t.Logf("log of worker %s:\n%s", name, w.Stderr)
		}
	}
}
