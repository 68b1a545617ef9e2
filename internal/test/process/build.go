package process

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
)

// Build builds the binary of this module into dir, with build tags, and returns its path. Without tags, it returns the binary that
// ROWLOCK_BINARY names, if that is set, so that all packages of a test run share one build.
func Build(ctx context.Context, dir string, tags ...string) (string, error) {
	if prebuilt := os.Getenv("ROWLOCK_BINARY"); prebuilt != "" && len(tags) == 0 {
		return prebuilt, nil
	}
	root, err := moduleRoot(ctx)
	if err != nil {
		return "", err
	}
	return build(ctx, root, "./cmd/rowlock", filepath.Join(dir, "rowlock"), tags...)
}

// BuildTool builds another program of this module, such as ./test/chaos/run, into dir, and returns its path.
func BuildTool(ctx context.Context, dir, source string) (string, error) {
	root, err := moduleRoot(ctx)
	if err != nil {
		return "", err
	}
	return build(ctx, root, source, filepath.Join(dir, filepath.Base(source)))
}

// Release is a released version of Rowlock.
type Release struct {
	Version string // such as 0.3.0
	Commit  string // the full hash
}

// Releases returns the releases listed in .ci/released, oldest first.
func Releases(ctx context.Context) ([]Release, error) {
	root, err := moduleRoot(ctx)
	if err != nil {
		return nil, err
	}
	list, err := os.ReadFile(filepath.Join(root, ".ci", "released"))
	if err != nil {
		return nil, err
	}
	var releases []Release
	for line := range strings.Lines(string(list)) {
		fields := strings.Fields(line)
		if len(fields) != 2 {
			return nil, fmt.Errorf(".ci/released: got line %q, want VERSION COMMIT", line)
		}
		releases = append(releases, Release{Version: fields[0], Commit: fields[1]})
	}
	return releases, nil
}

// BuildReleased builds the binary of a released commit into dir. It inherits GOFLAGS and trims paths like Build, so the two share the
// build cache for unchanged packages, and a later call only links.
func BuildReleased(ctx context.Context, dir, commit string) (string, error) {
	root, err := moduleRoot(ctx)
	if err != nil {
		return "", err
	}
	source := filepath.Join(dir, "released")
	if err := os.Mkdir(source, 0o700); err != nil {
		return "", err
	}
	unpack := exec.CommandContext(ctx, "sh", "-c", `git archive "$1" | tar -x -C "$2"`, "sh", commit, source)
	unpack.Dir = root
	if out, err := unpack.CombinedOutput(); err != nil || len(out) > 0 {
		return "", fmt.Errorf("the source of the released version (a shallow clone lacks it): %w\n%s", err, out)
	}
	return build(ctx, source, "./cmd/rowlock", filepath.Join(dir, "rowlock-released"))
}

func moduleRoot(ctx context.Context) (string, error) {
	gomod, err := exec.CommandContext(ctx, "go", "env", "GOMOD").Output()
	if err != nil {
		return "", fmt.Errorf("go env GOMOD: %w", err)
	}
	return filepath.Dir(strings.TrimSpace(string(gomod))), nil
}

func build(ctx context.Context, root, source, path string, tags ...string) (string, error) {
	build := exec.CommandContext(ctx, "go", "build", "-trimpath", "-ldflags=-w", "-tags", strings.Join(tags, ","), "-o", path, source)
	build.Dir = root
	build.Env = append(os.Environ(), "CGO_ENABLED=0")
	if out, err := build.CombinedOutput(); err != nil {
		return "", fmt.Errorf("build %s: %w\n%s", source, err, out)
	}
	return path, nil
}
