package clienttest

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"time"
)

// module is the path of the module that contains the server.
const module = "github.com/rowlock/rowlock"

// Build compiles the server version that the current directory's Go module requires, and returns
// the path of the binary in dir.
//
// The build runs in the server's own module, because a client program's go.sum lacks the server's
// dependencies.
func Build(dir string) (string, error) {
	source, err := sourceDir()
	if err != nil {
		return "", err
	}
	return build(source, dir)
}

func build(source, dir string, environment ...string) (string, error) {
	binary, err := filepath.Abs(filepath.Join(dir, "rowlock"))
	if err != nil {
		return "", fmt.Errorf("clienttest: %w", err)
	}
	environment = append(environment, "GOWORK=off") // the program's workspace does not apply to the server
	if _, err := run(source, environment, "build", "-mod=readonly", "-o", binary, "./cmd/rowlock"); err != nil {
		return "", fmt.Errorf("clienttest: building the server: %w", err)
	}
	return binary, nil
}

// buildCached builds the server in the user's cache directory, so that later test runs need not
// link it again. It falls back to the directory temporary if there is no cache.
func buildCached(temporary string) (string, error) {
	source, err := sourceDir()
	if err != nil {
		return "", err
	}
	dir, err := cacheDir(source)
	if err != nil {
		return build(source, temporary)
	}
	// Link on the same file system, so that the new binary replaces the old one atomically. Other
	// tests may be starting it.
	binary, err := build(source, dir, "GOTMPDIR="+dir)
	if err == nil {
		now := time.Now()
		_ = os.Chtimes(binary, now, now) // marks the binary as recently used for cacheDir
	}
	return binary, err
}

// cacheLifetime is how long an unused server binary stays in the cache.
const cacheLifetime = 30 * 24 * time.Hour

// cacheDir creates the cache directory for a source directory's server, and removes expired
// binaries of other sources.
func cacheDir(source string) (string, error) {
	if runtime.GOOS == "windows" { // Windows cannot replace a running binary
		return "", errors.ErrUnsupported
	}
	cache, err := os.UserCacheDir()
	if err != nil {
		return "", err
	}
	all := filepath.Join(cache, "rowlock-test")
	dir := filepath.Join(all, fmt.Sprintf("%x", sha256.Sum256([]byte(source)))[:16])
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return "", err
	}
	others, _ := filepath.Glob(filepath.Join(all, "*", "rowlock")) // the pattern is valid
	for _, other := range others {
		if info, err := os.Stat(other); err == nil && filepath.Dir(other) != dir && time.Since(info.ModTime()) > cacheLifetime {
			_ = os.RemoveAll(filepath.Dir(other)) // best effort
		}
	}
	return dir, nil
}

// sourceDir returns the module's directory. It downloads the module if only a vendored subset is
// present.
func sourceDir() (string, error) {
	list := []string{"list", "-mod=readonly", "-m", "-f", "{{.Dir}}", module}
	dir, err := run("", nil, list...)
	if err == nil && dir == "" {
		if _, err = run("", nil, "mod", "download", module); err == nil {
			dir, err = run("", nil, list...)
		}
	}
	if err == nil && dir == "" {
		err = errors.New("go list returned no directory")
	}
	if err != nil {
		return "", fmt.Errorf("clienttest: locating %s: %w; or set the path of a server binary in %s", module, err, BinaryVariable)
	}
	return dir, nil
}

// run runs the go command in dir with additional environment variables, and returns its output.
func run(dir string, environment []string, args ...string) (string, error) {
	var out, problem bytes.Buffer
	cmd := exec.Command("go", args...)
	cmd.Dir = dir
	cmd.Stdout = &out
	cmd.Stderr = &problem
	cmd.Env = append(os.Environ(), environment...)
	if err := cmd.Run(); err != nil {
		return "", fmt.Errorf("go %s: %w\n%s", strings.Join(args, " "), err, problem.Bytes())
	}
	return strings.TrimSpace(out.String()), nil
}
