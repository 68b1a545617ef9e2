//go:build system

package release

import (
	"flag"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/rowlock/rowlock/internal/test/process"
	"github.com/rowlock/rowlock/task"
)

const root = "../.."

var update = flag.Bool("update", false, "rewrite the copies of the version")

// versionCopies are the files whose format needs a literal version. The second group of each pattern is the version.
var versionCopies = map[string]string{
	".goreleaser.yaml":                   `(version_template: )(.*)`,
	"deploy/helm/Chart.yaml":             `(?m)^(version: |appVersion: ")([^"\n]*)`,
	"deploy/helm/README.md":              "(`image.tag` \\| `\")([^\"]*)",
	"deploy/helm/values.yaml":            `(?m)^(  tag: )(.*)`,
	"deploy/k8s/kustomization.yaml":      `(newTag: )(.*)`,
	"deploy/k8s/members.yaml":            `(image: rowlock:)(\S*)`,
	"deploy/k8s/stopped-member/pod.yaml": `(image: rowlock:)(\S*)`,
	"deploy/k8s/worker/deployment.yaml":  `(image: rowlock:)(\S*)`,
	"internal/embedded/config.go":        `(const version = ")([^"]*)`,
	"sdk/celery/pyproject.toml":          `(?m)^(version = "|  "rowlock==)([^"]*)`,
	"sdk/python/pyproject.toml":          `(rowlock-server==)([^;]*)`,
	"sdk/python/rowlock/_version.py":     `(__version__ = ")([^"]*)`,
	"sdk/typescript/package-lock.json":   `("name": "@rowlock/sdk",\s*"version": ")([^"]*)`,
	"sdk/typescript/package.json":        `("name": "@rowlock/sdk",\s*"version": ")([^"]*)`,
}

// repositoryLink matches a link to a file of the repository. Its second group must be the tag of this version, so that a help text or an
// alert leads to the manual of the version that printed it.
const repositoryLink = `(github\.com/rowlock/rowlock/blob/)([A-Za-z0-9._-]+)`

func read(t *testing.T, path string) string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(root, path))
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

func sourceVersion(t *testing.T) string {
	t.Helper()
	return strings.TrimSpace(read(t, "cmd/rowlock/VERSION"))
}

func TestVersionCopies(t *testing.T) {
	version := sourceVersion(t)
	for path, pattern := range versionCopies {
		checkCopies(t, path, pattern, version)
	}
	// The changelog and test data may quote the links of earlier versions.
	linking := []string{"-c", "safe.directory=*", "grep", "-lzIE", repositoryLink, "--", ":!CHANGELOG.md", ":!*/testdata/*"}
	for _, path := range nulSeparated(t, "git", linking...) {
		checkCopies(t, path, repositoryLink, "v"+version)
	}
}

// checkCopies checks that the second group of each match of pattern in a file is want. With -update, it rewrites the file first.
func checkCopies(t *testing.T, path, pattern, want string) {
	t.Helper()
	literal := regexp.MustCompile(pattern)
	if *update {
		if err := os.WriteFile(filepath.Join(root, path), []byte(literal.ReplaceAllString(read(t, path), "${1}"+want)), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	matches := literal.FindAllStringSubmatch(read(t, path), -1)
	if len(matches) == 0 {
		t.Errorf("%s: no version matches %s", path, pattern)
	}
	for _, match := range matches {
		if match[2] != want {
			t.Errorf("%s: got version %s, want %s: run 'make version'", path, match[2], want)
		}
	}
}

// TestVersionsAscend requires a new number after each release. Otherwise pip, npm, apt and Helm would not see an upgrade.
func TestVersionsAscend(t *testing.T) {
	var previous []int
	for _, r := range append(releases(t), process.Release{Version: sourceVersion(t)}) {
		var numbers []int
		for part := range strings.SplitSeq(r.Version, ".") {
			n, err := strconv.Atoi(part)
			if err != nil {
				t.Fatalf("version %s: %v", r.Version, err)
			}
			numbers = append(numbers, n)
		}
		if len(numbers) != 3 || slices.Compare(numbers, previous) <= 0 {
			t.Errorf("got version %s, want MAJOR.MINOR.PATCH above %v", r.Version, previous)
		}
		previous = numbers
	}
}

func TestEveryVersionIsDocumented(t *testing.T) {
	const changelog, upgrades = "CHANGELOG.md", "docs/reference/upgrades.md"
	contains := func(path, want string) {
		if !strings.Contains(read(t, path), want) {
			t.Errorf("%s lacks %q", path, want)
		}
	}
	for _, r := range releases(t) {
		contains(changelog, "\n## "+r.Version+" (2")
		contains(upgrades, "\n| "+r.Version+" | `"+r.Commit[:12]+"` |")
	}
	contains(changelog, "\n## "+sourceVersion(t)+" (")
	contains(upgrades, "\n| "+sourceVersion(t)+" | unreleased | "+strconv.Itoa(int(task.SupportedLevel))+" |")
}

func releases(t *testing.T) []process.Release {
	t.Helper()
	list, err := process.Releases(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	return list
}
