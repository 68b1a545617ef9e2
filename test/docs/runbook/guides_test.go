//go:build system

package runbook

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rowlock/rowlock/internal/test/process"
)

// guides lists the pages whose ```sh blocks are executed, from top to bottom, each page against its own server. A failing command fails the
// page. Commands that never exit, such as workers and watches, run in the background and must not report an error.
//
// <!-- setup: … --> holds hidden commands that prepare a block. <!-- with: 000000000009D=OP --> replaces an example ID with the variable OP
// for the rest of the page. <!-- not executed: reason --> skips the next block.
func guides(t *testing.T) []string {
	t.Helper()
	// Other tests run these pages, to check their output or to provide the programs and servers that they need.
	elsewhere := []string{"embedding", "first-task", "getting-started", "http", "install", "load-balancer"}
	files, err := filepath.Glob(filepath.Join("..", "..", "..", "docs", "guides", "*.md"))
	if err != nil || len(files) == 0 {
		t.Fatalf("no guides: %v", err)
	}
	names := []string{"../api/README", "../api/steps", "../reference/export-format", "../reference/schedules"}
	for _, file := range files {
		name := strings.TrimSuffix(filepath.Base(file), ".md")
		if !slices.Contains(elsewhere, name) && strings.Contains(read(t, file), "```sh\n") {
			names = append(names, name)
		}
	}
	return names
}

// guidePrelude replaces what a reader would do by hand: it runs long commands in the background and confirms prompts.
const guidePrelude = `
trap 'echo "in line ${BASH_LINENO[0]} or $LINENO: $BASH_COMMAND" >&2' ERR
await() { local i; for ((i = 0; i < 300; i++)); do "$@" >await.out 2>&1 && return 0; sleep 0.1; done; cat await.out >&2; return 1; }
rowlock() {
  case "$1 $2" in
  "worker "* | "task watch") command rowlock "$@" >>"background.log" 2>&1 & ;;
  "queue purge" | "stuck reset" | "task cancel" | "backup restore" | "cluster resume") command rowlock "$@" --yes ;;
  *) command rowlock "$@" ;;
  esac
}
await sh -c 'command rowlock cluster status -o json | jq -e ".feature_level == .supported_level"'
curl() {
  case " $* " in
  *" -N "*) command curl -sS "$@" >>"background.log" 2>&1 & ;;
  *) command curl -fsS "$@" && echo ;;
  esac
}
`

var guideComment = regexp.MustCompile(`^<!--\s*(setup|with|not executed|install):\s*(.*)$`)

// script converts a page to a shell script with the same line numbers.
func script(text string) (string, error) {
	const (
		prose = iota
		block
		skipped
		setup
		passed // inside a block that is not executed
	)
	lines := strings.Split(text, "\n")
	replace := []string{}
	state := prose
	for i, line := range lines {
		lines[i] = ""
		comment := guideComment.FindStringSubmatch(line)
		switch {
		case state == setup:
			line, end := strings.CutSuffix(line, "-->")
			if lines[i] = line; end {
				state = prose
			}
		case state == block && line == "```", state == passed && line == "```":
			state = prose
		case state == block:
			lines[i] = strings.NewReplacer(replace...).Replace(line)
		case state == passed:
		case comment != nil:
			content, end := strings.CutSuffix(comment[2], "-->")
			switch comment[1] {
			case "with":
				from, to, ok := strings.Cut(strings.TrimSpace(content), "=")
				if !ok || !end {
					return "", fmt.Errorf("line %d: want <!-- with: EXAMPLE=VARIABLE -->", i+1)
				}
				replace = append(replace, from, "$"+to)
			case "not executed", "install": // test/release covers installation
				state = skipped
			default:
				if lines[i] = content; !end {
					state = setup
				}
			}
		case line == "```sh" && state == prose:
			state = block
		case strings.HasPrefix(line, "```"):
			state = passed
		}
	}
	if state != prose {
		return "", fmt.Errorf("a block or a comment has no end")
	}
	return strings.Join(lines, "\n"), nil
}

// TestGuides executes the guides.
func TestGuides(t *testing.T) {
	for _, name := range guides(t) {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			runGuide(t, name)
		})
	}
}

func TestFirstTaskPrintsTheGreeting(t *testing.T) {
	t.Parallel()
	if out := runGuide(t, "first-task"); !strings.Contains(out, "Hello Ada") {
		t.Errorf("the output lacks the greeting:\n%s", out)
	}
}

// installation replaces the addresses and paths in the pages with those of the test. An offline restore gets a new data directory.
func installation(dir string, node *process.Node) *strings.Replacer {
	return strings.NewReplacer(
		"localhost:7302", node.HTTP, "127.0.0.1:7302", node.HTTP,
		"rowlock-0:7300", node.API, "--addr n1.example.com", "--addr "+node.API, "--addr n2.example.com", "--addr "+node.API,
		"--addr us.example.com", "--addr "+node.API, "s3://backups/eu", filepath.Join(dir, "backups"),
		"s3://backups/prod", filepath.Join(dir, "backups"), "s3://backups/rowlock", filepath.Join(dir, "backups"),
		"/var/backups/rowlock", filepath.Join(dir, "saved"), "/backup/rowlock", filepath.Join(dir, "saved"),
		"--data-dir /var/lib/rowlock --node-id n1", "--data-dir "+filepath.Join(dir, "new")+" --node-id n1",
		"/var/lib/rowlock", filepath.Join(dir, "data"), "/mnt/", filepath.Join(dir, "mnt")+"/",
	)
}

// runGuide runs a guide against a new server and returns the output of its commands. replace has pairs of old and new text.
func runGuide(t *testing.T, name string, replace ...string) string {
	t.Helper()
	text := read(t, filepath.Join("..", "..", "..", "docs", "guides", name+".md"))
	dir := t.TempDir()
	ctx, cancel := context.WithTimeout(t.Context(), 4*waitTimeout)
	defer cancel()
	args := []string{"server", "--data-dir", filepath.Join(dir, "data"), "--node-id", "rowlock-1", "--bootstrap-expect", "1"}
	switch name {
	case "getting-started": // its task IDs count from 1
		args = []string{"dev", "--data-dir", filepath.Join(dir, "data")}
	case "restore", "backup":
		args = append(args, "--archive-to", filepath.Join(dir, "backups"), "--archive-every", "1s")
	}
	node, err := process.StartNode(ctx, binary, nil, args...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := node.Kill(); err != nil {
			t.Error(err)
		}
		if t.Failed() {
			t.Logf("server log:\n%s", node.Stderr)
		}
	})
	commands, err := script(installation(dir, node).Replace(strings.NewReplacer(replace...).Replace(text)))
	if err != nil {
		t.Fatalf("%s.md: %v", name, err)
	}
	examples, err := filepath.Abs(filepath.Join("..", "..", "..", "examples"))
	if err != nil {
		t.Fatal(err)
	}
	for path, content := range map[string]string{"prelude": guidePrelude, "page": "set -eE -o pipefail; source ./prelude; " + commands} {
		if err := os.WriteFile(filepath.Join(dir, path), []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	if err := os.Symlink(examples, filepath.Join(dir, "examples")); err != nil {
		t.Fatal(err)
	}
	out := runBash(ctx, t, dir, "exec bash ./page", "ROWLOCK_ADDR="+node.API)
	said, err := os.ReadFile(filepath.Join(dir, "background.log"))
	if err == nil && strings.Contains(string(said), "rowlock: ") {
		t.Errorf("%s.md: a background command failed:\n%s", name, said)
	}
	return out
}

// runBash runs commands in dir, kills their background processes, and returns the combined output.
func runBash(ctx context.Context, t *testing.T, dir, commands string, env ...string) string {
	t.Helper()
	cmd := exec.CommandContext(ctx, "bash", "-c", commands)
	cmd.Dir, cmd.WaitDelay = dir, time.Second
	cmd.Env = append(os.Environ(), "PATH="+tools+":"+os.Getenv("PATH"), "HOME="+dir)
	cmd.Env = append(cmd.Env, env...)
	out, err := os.Create(filepath.Join(dir, "out"))
	if err != nil {
		t.Fatal(err)
	}
	defer out.Close()
	cmd.Stdout, cmd.Stderr = out, out
	err = runSession(cmd)
	if err != nil {
		t.Errorf("%v\n%s", err, read(t, filepath.Join(dir, "out")))
	}
	return read(t, filepath.Join(dir, "out"))
}
