package kubelet

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"syscall"
	"testing"
)

// scenarios are the scripts in testdata, with the version of Helm that runs them.
var scenarios = []struct {
	name string
	helm int
}{
	{"chart", 4}, {"manifests", 3}, {"disaster", 4}, {"credentials", 3}, {"upgrade", 3}, {"upgrade", 4}, {"rollout", 4}, {"template", 3},
	{"keys", 4}, {"backups", 3}, {"preview", 4},
}

// TestDocs runs the documented procedures. They share one control plane, and each has its own namespace.
func TestDocs(t *testing.T) {
	shared := newCluster(t, true)
	shared.serveAdapter()
	for _, s := range scenarios {
		name := fmt.Sprintf("%s-helm%d", s.name, s.helm)
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			if s.name == "manifests" { // the manifests set their own namespace
				name = "rowlock"
			}
			script, _ := expand(t, s.name)
			shared.view(t, name, s.helm).sh(script)
		})
	}
	t.Run("start", func(t *testing.T) {
		t.Parallel()
		testStart(shared.view(t, "start", 4))
	})
}

// TestEveryBlockRuns checks that every code block with a helm or kubectl command is part of a scenario.
func TestEveryBlockRuns(t *testing.T) {
	used := map[string]bool{}
	for _, s := range scenarios {
		_, keys := expand(t, s.name)
		for _, key := range keys {
			used[key] = true
		}
	}
	const withoutHelp = ":!docs/reference/commands.md" // its blocks are usage texts, not procedures
	pages, err := exec.Command("git", "-c", "safe.directory=*", "-C", repository, "ls-files", "*.md", withoutHelp).Output()
	if err != nil {
		t.Fatal(err)
	}
	command := regexp.MustCompile(`(?m)^[^#\n]*\b(helm|kubectl) [a-z-]`)
	for page := range strings.FieldsSeq(string(pages)) {
		for key, block := range blocks(t, page) {
			if command.MatchString(block) && !used[key] {
				t.Errorf("no script in testdata has the line: doc %s", key)
			}
		}
	}
}

// anchor turns a heading in lowercase into its name in a link.
var anchor = strings.NewReplacer(" ", "-", ",", "")

// blocks returns a page's code blocks by "PAGE#HEADING N". For a transcript, it returns only the commands.
func blocks(t *testing.T, page string) map[string]string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(repository, page))
	if err != nil {
		t.Fatal(err)
	}
	found := map[string]string{}
	var heading, key, indent string
	var number int
	var transcript bool
	for line := range strings.Lines(string(text)) {
		before, language, fence := strings.Cut(strings.TrimRight(line, "\n"), "```")
		fence = fence && strings.TrimSpace(before) == ""
		switch line = strings.TrimPrefix(line, indent); {
		case fence && key == "":
			number++
			key, indent = fmt.Sprintf("%s#%s %d", page, heading, number), before
			transcript = language == "console" || language == "sh-session"
		case fence:
			key, indent = "", ""
		case key == "" && strings.HasPrefix(line, "#"):
			heading = anchor.Replace(strings.ToLower(strings.Trim(line, "# \n")))
			number = 0
		case key == "":
		case !transcript || strings.HasSuffix(found[key], "\\\n"):
			found[key] += line
		case strings.HasPrefix(line, "$ "):
			found[key] += line[2:]
		}
	}
	return found
}

var docLine = regexp.MustCompile(`(?m)^ *doc (\S+?)#(\S+)(?: (\d+))?(?: >(\S+))?$`)

// expand returns a scenario with the blocks inserted, and their keys.
func expand(t *testing.T, name string) (script string, keys []string) {
	t.Helper()
	text, err := os.ReadFile("testdata/" + name + ".sh")
	if err != nil {
		t.Fatal(err)
	}
	return docLine.ReplaceAllStringFunc(string(text), func(line string) string {
		match := docLine.FindStringSubmatch(line)
		number, _ := strconv.Atoi(match[3])
		key := fmt.Sprintf("%s#%s %d", match[1], match[2], max(1, number))
		block, ok := blocks(t, match[1])[key]
		if !ok {
			t.Fatalf("%s.sh: there is no block %s", name, key)
		}
		if keys = append(keys, key); match[4] != "" {
			block = "cat >" + match[4] + " <<'BLOCK'\n" + block + "BLOCK\n"
		}
		return fmt.Sprintf("echo \"== ${SECONDS}s: %s\"\n%s", key, block)
	}), keys
}

// namespaceUse matches the places in a script that name the namespace rowlock.
var namespaceUse = regexp.MustCompile(`(-n |namespace |serviceaccount:|rowlock\.|members\.)rowlock\b`)

// sh runs a script in a copy of the repository's deploy directory, with the functions of testdata/lib.sh, and returns its output.
func (c *cluster) sh(script string) string {
	c.t.Helper()
	lib, err := os.ReadFile("testdata/lib.sh")
	c.must(err)
	log, err := os.Create(c.path(c.namespace + "/script.out"))
	c.must(err)
	defer log.Close()
	ctx, cancel := context.WithTimeout(c.ctx, 3*waitTimeout)
	defer cancel()
	command := exec.CommandContext(ctx, "bash", "-c", namespaceUse.ReplaceAllString(string(lib)+script, "${1}"+c.namespace))
	path := []string{filepath.Dir(binary), fmt.Sprintf("%s/helm%d/bin", tools, c.helm), tools + "/cluster/bin", os.Getenv("PATH")}
	command.Env = append([]string{"PATH=" + strings.Join(path, ":"), "HOME=" + c.path(c.namespace), fmt.Sprint("HELM_MAJOR=", c.helm)}, c.env...)
	command.Dir, command.Stdout, command.Stderr = c.path(c.namespace+"/work"), log, log
	command.SysProcAttr = &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGKILL}
	c.must(command.Start())
	failure := command.Wait()
	_ = syscall.Kill(-command.Process.Pid, syscall.SIGKILL) // its background jobs, if any
	text, err := os.ReadFile(log.Name())
	c.must(err)
	if failure != nil {
		c.t.Fatalf("%v\n%s", failure, text)
	}
	if testing.Verbose() {
		c.t.Log(string(text))
	}
	return string(text)
}
