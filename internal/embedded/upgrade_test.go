package embedded_test

import (
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/rowlock/rowlock"
	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/internal/embedded"
	"github.com/rowlock/rowlock/internal/server"
	"github.com/rowlock/rowlock/internal/test/eventually"
	"github.com/rowlock/rowlock/internal/test/process"
	"github.com/rowlock/rowlock/internal/test/suite"
	"github.com/rowlock/rowlock/store"
)

func TestMaxFeatureLevelAllowsARollback(t *testing.T) {
	const oldLevel = server.MinLevel
	dir := t.TempDir()
	wantOldLevel := func(c *client.Client) {
		t.Helper()
		if got := must(c.Status(t.Context())).FeatureLevel; got != int(oldLevel) {
			t.Errorf("got the level %d, want %d", got, oldLevel)
		}
	}
	runOld := func() error {
		s, err := embedded.OpenSupporting(t.Context(), embedded.Config{Dir: dir}, oldLevel)
		if err != nil {
			return err
		}
		wantOldLevel(s.Client())
		return s.Close()
	}
	check(t, runOld())
	s := open(t, rowlock.Config{Dir: dir, MaxFeatureLevel: int(oldLevel)})
	wantOldLevel(s.Client())
	check(t, s.Close())
	check(t, runOld())
	check(t, open(t, rowlock.Config{Dir: dir}).Close())
	wantError(t, runOld(), "level")
}

func TestMaxFeatureLevelBelowMinimumIsRefused(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "jobs")
	_, err := rowlock.Open(t.Context(), rowlock.Config{Dir: dir, MaxFeatureLevel: int(server.MinLevel) - 1})
	wantError(t, err, "run "+server.MinLevelRelease)
	if _, err := os.Stat(dir); err == nil {
		t.Error("the data directory was created")
	}
}

// TestUpgradeAndRollbackWithTheReleasedProgram follows the upgrade guide, with the example application of the last release.
func TestUpgradeAndRollbackWithTheReleasedProgram(t *testing.T) {
	suite.System(t)
	if !suite.Long() {
		t.Skip("it builds the last release")
	}
	dir, releases := shortDir(t), must(process.Releases(t.Context()))
	must(process.BuildReleased(t.Context(), dir, releases[len(releases)-1].Commit))
	build := exec.CommandContext(t.Context(), "go", "build", "-trimpath", "-o", dir+"/app", "./examples/go/embedded")
	build.Dir, build.Env = dir+"/released", append(os.Environ(), "CGO_ENABLED=0")
	if output, err := build.CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, output)
	}
	port := must(process.Reserve(1))
	defer port.Release()
	startOld := func() *process.Process {
		p := must(process.Start(dir+"/app", process.Options{Dir: dir, Env: []string{"LISTEN=" + port.Addrs[0]}}))
		t.Cleanup(func() { p.Kill() })
		return p
	}
	signUp := func(email string) {
		eventually.True(t, "the released program accepts a signup", func() bool {
			response, err := http.PostForm("http://"+port.Addrs[0]+"/signup", url.Values{"email": {email}})
			return err == nil && response.Body.Close() == nil && response.StatusCode == http.StatusOK
		})
	}

	old, config := startOld(), joinable(t)
	signUp("ada")
	config.Dir = filepath.Join(dir, "jobs")
	level := must(connectTo(t, config.Dir).Status(t.Context())).FeatureLevel
	config.MaxFeatureLevel = level
	s := open(t, config)
	complete := holdTask(t, s)
	check(t, old.Signal(syscall.SIGTERM))
	must(old.Wait(t.Context()))
	complete()
	id := must(s.Client().Enqueue(t.Context(), client.Raw("mail", nil))).ID
	if got := serve(s.Dashboard("/"), "GET", "/v1/queues", ""); got.Code != http.StatusOK || !store.InUse(config.Dir) {
		t.Fatalf("got %d %s after the takeover, want 200", got.Code, got.Body)
	}

	startOld() // it waits in Open
	check(t, s.Close())
	signUp("grace")
	c := connectTo(t, config.Dir)
	must(c.Get(t.Context(), id))
	if got := must(c.Status(t.Context())); got.FeatureLevel != level || got.SupportedLevel != level {
		t.Errorf("got %+v, want the released version at level %d", got, level)
	}
}
