package k8s

import (
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/moby/patternmatcher"
	"github.com/moby/patternmatcher/ignorefile"
	"sigs.k8s.io/yaml"
)

const repository = "../.."

// secretCommands match the commands that write or read a secret. Each maps the match to the secret's files.
var secretCommands = map[string][]string{
	`rowlock cert init .*?--dir (FILE)`:                                          {"$1/ca.key"},
	`rowlock cert issue .*?--name (FILE)`:                                        {"$1.key"},
	`rowlock backup keygen .*?--dir (FILE)`:                                      {"$1/backup.agekey", "$1/backup-sign.key"},
	`rowlock key create (FILE)`:                                                  {"$1"},
	`rowlock token (?:new|create|rotate) .*?--out (FILE)`:                        {"$1"},
	`(?:rowlock token (?:new|create|rotate)|get secret|get values) .*?> ?(FILE)`: {"$1"},
	`--[a-z-]*(?:token|secret|url|env|header)-file[ =](FILE)`:                    {"$1"},
	`mv \S+\.key (FILE)`:                                                         {"$1"},
}

// documentedSecrets returns the secret files that the docs' commands put in the working tree.
func documentedSecrets(t *testing.T) (files []string) {
	t.Helper()
	const withoutHelp = ":!docs/reference/commands.md" // its sentences have flags without quotes, and would be taken for commands
	pages, err := exec.Command("git", "-c", "safe.directory=*", "-C", repository, "ls-files", "*.md", withoutHelp, "deploy/compose.yaml").Output()
	if err != nil {
		t.Fatal(err)
	}
	for command, templates := range secretCommands {
		pattern, before := regexp.MustCompile(strings.Replace(command, "FILE", `[a-z][\w./-]*\w`, 1)), len(files)
		for page := range strings.FieldsSeq(string(pages)) {
			text, err := os.ReadFile(filepath.Join(repository, page))
			if err != nil {
				t.Fatal(err)
			}
			dir := "." // where the reader runs the commands
			if path.Ext(page) != ".md" {
				dir = path.Dir(page)
			}
			for _, match := range pattern.FindAllSubmatchIndex(text, -1) {
				for _, template := range templates {
					files = append(files, path.Join(dir, string(pattern.Expand(nil, []byte(template), text, match))))
				}
			}
		}
		if len(files) == before {
			t.Errorf("no page has a command that matches %s", command)
		}
	}
	slices.Sort(files)
	return slices.Compact(files)
}

// TestSecretsAreIgnored checks that following the docs in a clone puts no secret into a commit or an image's build context.
func TestSecretsAreIgnored(t *testing.T) {
	text, err := os.ReadFile(repository + "/.dockerignore")
	if err != nil {
		t.Fatal(err)
	}
	patterns, err := ignorefile.ReadAll(strings.NewReader(string(text)))
	if err != nil {
		t.Fatal(err)
	}
	for _, file := range documentedSecrets(t) {
		if err := exec.Command("git", "-c", "safe.directory=*", "-C", repository, "check-ignore", "-q", file).Run(); err != nil {
			t.Errorf(".gitignore does not cover %s (%v)", file, err)
		}
		if ignored, err := patternmatcher.MatchesOrParentMatches(file, patterns); !ignored {
			t.Errorf(".dockerignore does not cover %s (%v)", file, err)
		}
	}
}

// TestComposeTags checks that no two services build the same tag, which fails when Compose builds them concurrently.
func TestComposeTags(t *testing.T) {
	text, err := os.ReadFile(deploy + "/compose.yaml")
	if err != nil {
		t.Fatal(err)
	}
	var compose struct {
		Services map[string]struct {
			Image string
			Build any
		}
	}
	if err := yaml.Unmarshal(text, &compose); err != nil || len(compose.Services) == 0 {
		t.Fatalf("got %d services: %v", len(compose.Services), err)
	}
	builders := map[string]string{}
	for name, s := range compose.Services {
		if s.Build == nil || s.Image == "" {
			continue
		}
		if other, ok := builders[s.Image]; ok {
			t.Errorf("%s and %s both build %s", name, other, s.Image)
		}
		builders[s.Image] = name
	}
}
