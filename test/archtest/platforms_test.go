package archtest

import (
	"flag"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/rowlock/rowlock/internal/test/suite"
)

var compile = flag.Bool("compile", false, "compile for each platform instead of checking types")

var (
	// sdk lists the packages that applications import. The root package's Config needs store/bucket.
	sdk = []string{".", "./client/...", "./worker/...", "./store/bucket"}
	// server lists all public packages, and the program.
	server = []string{".", "./cert/...", "./client/...", "./cmd/...", "./input/...", "./raftfsm/...", "./rpc/...", "./store/...", "./task/...", "./web", "./worker/..."}
)

// platforms lists the packages that must compile for each supported platform.
var platforms = map[string][]string{
	"linux/amd64": server, "linux/arm64": server, "darwin/amd64": server, "darwin/arm64": server,
	"windows/amd64": sdk, "windows/arm64": sdk, "linux/arm": sdk,
}

// distinct has one platform for each way of differing from linux/amd64. A short run checks only these.
var distinct = []string{"darwin/arm64", "windows/amd64", "linux/arm"}

func TestPlatforms(t *testing.T) {
	root := filepath.Join("..", "..")
	for platform, patterns := range platforms {
		if !suite.Long() && !slices.Contains(distinct, platform) {
			continue
		}
		t.Run(platform, func(t *testing.T) {
			if *compile {
				if err := Compile(root, platform, patterns...); err != nil {
					t.Error(err)
				}
			} else if broken, err := TypeCheck(root, platform, patterns...); err != nil || len(broken) > 0 {
				t.Errorf("error: %v, type errors:\n%s", err, strings.Join(broken, "\n"))
			}
		})
	}
}

func TestTypeCheckFindsUnportableCode(t *testing.T) {
	for platform, want := range map[string]string{"windows/amd64": "undefined: syscall.Flock", "linux/arm": "overflows"} {
		broken, err := TypeCheck(filepath.Join("testdata", "planted"), platform, "./worker")
		if err != nil || len(broken) != 1 || !strings.Contains(broken[0], want) {
			t.Errorf("%s: got %q and the error %v, want one type error with %q", platform, broken, err, want)
		}
	}
}

func TestReadmeStatesThePlatforms(t *testing.T) {
	readme, err := os.ReadFile(filepath.Join("..", "..", "README.md"))
	if err != nil {
		t.Fatal(err)
	}
	_, section, _ := strings.Cut(string(readme), "\n## Platforms\n")
	section, _, _ = strings.Cut(section, "\n## ")
	stated := unique(regexp.MustCompile(`\b[a-z]+/[a-z0-9]+\b`).FindAllString(section, -1))
	if checked := slices.Sorted(maps.Keys(platforms)); !slices.Equal(stated, checked) {
		t.Errorf("the README states %v, but the tests check %v", stated, checked)
	}
}
