//go:build system

package e2e

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"go.yaml.in/yaml/v3"

	"github.com/rowlock/rowlock/internal/test/cluster"
	"github.com/rowlock/rowlock/internal/test/process"
)

const deploy = "../../deploy/"

// unitCommand returns the arguments of a systemd unit's ExecStart command.
func unitCommand(t *testing.T, unit string) []string {
	t.Helper()
	command := regexp.MustCompile(`(?m)^ExecStart=rowlock (.+)$`).FindStringSubmatch(readFile(t, deploy+unit))
	if command == nil {
		t.Fatalf("%s starts no rowlock", unit)
	}
	return strings.Fields(command[1])
}

func readFile(t *testing.T, path string) string {
	t.Helper()
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

// TestSystemdUnits runs a server and a worker with the commands of the systemd units, using the packaged server settings and the worker settings
// from the unit's comments.
func TestSystemdUnits(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	settings := readFile(t, deploy+"debian/server.yaml")
	files := map[string]string{"server.yaml": settings, "cluster.yaml": regexp.MustCompile(`(?m)^bootstrap-expect: 1$|^#([a-z])`).ReplaceAllString(settings, "$1")}
	command := unitCommand(t, "rowlock.service")
	if strings.Contains(readFile(t, deploy+"rowlock.service"), "\nProcSubset=pid") {
		t.Error("the unit has ProcSubset=pid, want the server to see /proc/meminfo, /proc/stat and /proc/sys/net")
	}
	for name, text := range files {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	if !strings.Contains(files["cluster.yaml"], "\njoin: [") {
		t.Errorf("the settings have no example of a cluster:\n%s", files["cluster.yaml"])
	}
	if code, _, stderr, err := process.Run(limited(t), binary, process.Options{Args: []string{"version", "--config", filepath.Join(dir, "cluster.yaml")}}); code != 0 || err != nil {
		t.Errorf("the settings of a cluster: %s %v", stderr, err)
	}
	server, err := process.StartNode(limited(t), binary, nil, append(localizeUnit(command, dir), "--data-dir", filepath.Join(dir, "data"), "--credentials-dir", filepath.Join(dir, "none"))...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { kill(t, server.Process) })

	var example strings.Builder
	for _, m := range regexp.MustCompile(`(?m)^#   ([a-z]+: .+)$`).FindAllStringSubmatch(readFile(t, deploy+"rowlock-worker@.service"), -1) {
		line := regexp.MustCompile(`^addr: .+`).ReplaceAllString(m[1], "addr: "+server.API)
		example.WriteString(strings.Replace(line, "/usr/local/bin/send", "tr a-z A-Z", 1) + "\n")
	}
	if err := os.WriteFile(filepath.Join(dir, "worker-mail.yaml"), []byte(example.String()), 0o600); err != nil {
		t.Fatal(err)
	}
	worker, err := process.Start(binary, process.Options{Args: localizeUnit(unitCommand(t, "rowlock-worker@.service"), dir)})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { kill(t, worker) })
	code, stdout, stderr, err := process.Run(limited(t), binary, process.Options{Args: []string{"enqueue", "mail", "--addr", server.API, "--payload", `"ada"`, "--wait"}})
	if code != 0 || err != nil || !strings.Contains(stdout, "ADA") {
		t.Errorf("exit code %d, %v, %s%s", code, err, stdout, stderr)
	}
	stop(t, worker)
	stop(t, server.Process)
	checkJSONLog(t, server.Process, `"node_id":"`)
	checkJSONLog(t, worker, `"msg":"working"`)
}

// checkJSONLog checks that every log line has the JSON fields that docs/runbook/logs.md tells collectors to read, and that some line contains text.
func checkJSONLog(t *testing.T, p *process.Process, text string) {
	t.Helper()
	for line := range strings.Lines(p.Stderr.String()) {
		var entry struct {
			Time       time.Time
			Level, Msg string
		}
		if err := json.Unmarshal([]byte(line), &entry); err != nil || entry.Time.IsZero() || entry.Level == "" || entry.Msg == "" {
			t.Errorf("%v: %s", err, line)
		}
	}
	if !strings.Contains(p.Stderr.String(), text) {
		t.Errorf("no line has %s:\n%s", text, p.Stderr)
	}
}

// localizeUnit replaces /etc/rowlock with dir, and the unit's instance name with "mail".
func localizeUnit(args []string, dir string) (out []string) {
	for _, arg := range args {
		out = append(out, strings.NewReplacer("/etc/rowlock", dir, "%i", "mail").Replace(arg))
	}
	return out
}

// TestUnitsAreHardened checks that systemd accepts every line of the units and rates their exposure below a threshold.
func TestUnitsAreHardened(t *testing.T) {
	t.Parallel()
	if _, err := exec.LookPath("systemd-analyze"); err != nil {
		t.Skip("systemd-analyze isn't there")
	}
	for unit, threshold := range map[string]string{"rowlock.service": "20", "rowlock-worker@mail.service": "50"} { // exposure, out of 100
		path := filepath.Join(t.TempDir(), unit)
		text := strings.Replace(readFile(t, deploy+strings.Replace(unit, "@mail", "@", 1)), "ExecStart=rowlock ", "ExecStart="+binary+" ", 1)
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		if out, err := exec.CommandContext(t.Context(), "systemd-analyze", "verify", "--man=no", path).CombinedOutput(); err != nil || len(out) > 0 {
			t.Errorf("%s: %v\n%s", unit, err, out)
		}
		if out, err := exec.CommandContext(t.Context(), "systemd-analyze", "security", "--no-pager", "--offline=yes", "--threshold="+threshold, path).CombinedOutput(); err != nil {
			t.Errorf("%s: %v\n%s", unit, err, out)
		}
	}
}

// TestCompose creates credentials as the Compose file instructs and runs its members on local ports. They must form a cluster that requires
// tokens.
func TestCompose(t *testing.T) {
	t.Parallel()
	text := readFile(t, deploy+"compose.yaml")
	var file struct {
		Services map[string]struct {
			Command     []string
			Environment map[string]string
			Healthcheck struct{ Test []string }
		}
	}
	if err := yaml.Unmarshal([]byte(text), &file); err != nil {
		t.Fatal(err)
	}
	names := slices.Sorted(maps.Keys(file.Services))
	if len(names) != 3 {
		t.Fatalf("the members are %v", names)
	}
	dir := t.TempDir()
	steps := regexp.MustCompile(`(?m)^#   ((?:rowlock|mkdir) .+)$`).FindAllStringSubmatch(text, -1)
	script := `rowlock() { "$ROWLOCK" "$@"; }; set -e` + "\n"
	for _, step := range steps {
		script += step[1] + "\n"
	}
	shell := exec.CommandContext(t.Context(), "sh", "-c", script)
	shell.Dir, shell.Env = dir, append(os.Environ(), "ROWLOCK="+binary)
	if out, err := shell.CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}

	for _, name := range names {
		if env := file.Services[name].Environment; env["ROWLOCK_ADVERTISE_HOST"] != name {
			t.Fatalf("%s is advertised as %v", name, env)
		}
	}
	credentials := "ROWLOCK_CREDENTIALS_DIR=" + filepath.Join(dir, "credentials") // the image sets this variable
	c := newCluster(t, len(names))
	c.Customize = func(i int, cmd *cluster.Command) {
		service := file.Services[names[i]]
		local := strings.NewReplacer("--data-dir=/data", "--data-dir="+c.Members[i].DataDir, "--join=n1,n2,n3", "--join="+c.AddrList())
		cmd.Args, cmd.Env = nil, []string{credentials, "ROWLOCK_NODE_ID=" + service.Environment["ROWLOCK_NODE_ID"]}
		for _, arg := range service.Command {
			cmd.Args = append(cmd.Args, local.Replace(arg))
		}
	}
	c.start()
	check := file.Services[names[0]].Healthcheck.Test
	if len(check) < 2 || check[0] != "CMD" || check[1] != "rowlock" {
		t.Fatalf("the members' health is found by %v", check)
	}
	for _, m := range c.Members {
		cluster.Eventually(t, "the member is healthy", func(ctx context.Context) (bool, error) {
			code, stdout, stderr, err := process.Run(ctx, binary, process.Options{Args: check[2:], Env: []string{credentials, "ROWLOCK_ADDR=" + m.API}})
			return code == 0 && err == nil && strings.Count(stdout, "(voter") == 3, fmt.Errorf("exit code %d, %w\n%s%s", code, err, stdout, stderr)
		})
	}
	if code, _, stderr, _ := process.Run(limited(t), binary, process.Options{
		Args: []string{"queue", "list", "--addr", c.Members[0].API, "--tls-ca", filepath.Join(dir, "credentials", "ca.crt")},
	}); code != 4 {
		t.Errorf("without a token: exit code %d, %s", code, stderr)
	}
}
