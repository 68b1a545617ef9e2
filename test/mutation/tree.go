package main

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
)

// copyTree copies the tracked files and the untracked files that are not ignored to a new directory, which the caller removes.
func copyTree(ctx context.Context, from string) (string, error) {
	list := exec.CommandContext(ctx, "git", "ls-files", "-z", "--cached", "--others", "--exclude-standard")
	list.Dir = from
	out, err := list.Output()
	if err != nil {
		return "", fmt.Errorf("list the source tree: %w", err)
	}
	to, err := os.MkdirTemp("", "rowlock-mutants-")
	if err != nil {
		return "", err
	}
	for name := range strings.SplitSeq(strings.TrimSuffix(string(out), "\x00"), "\x00") {
		if err := copyFile(filepath.Join(from, name), filepath.Join(to, name)); err != nil {
			return "", errors.Join(err, os.RemoveAll(to))
		}
	}
	return to, nil
}

// copyFile copies one file. It skips a tracked file that was deleted from the working tree.
func copyFile(from, to string) error {
	content, err := os.ReadFile(from)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	if err := os.MkdirAll(filepath.Dir(to), 0o755); err != nil {
		return err
	}
	return os.WriteFile(to, content, 0o644)
}

// applyIn applies the mutant's patch to the tree, and returns a function that restores the files. Reversing the patch would be unsafe,
// because git may reinsert deleted lines at another position if the code has moved.
func applyIn(ctx context.Context, tree string, f mutant) (restore func() error, err error) {
	patch, err := os.ReadFile(f.path)
	if err != nil {
		return nil, err
	}
	before := map[string][]byte{}
	for _, h := range readHunks(string(patch)) {
		path := filepath.Join(tree, h.file)
		if before[path], err = os.ReadFile(path); err != nil {
			return nil, err
		}
	}
	if err := apply(ctx, tree, f); err != nil {
		return nil, err
	}
	return func() error {
		var errs []error
		for path, content := range before {
			errs = append(errs, os.WriteFile(path, content, 0o644))
		}
		return errors.Join(errs...)
	}, nil
}

// apply applies the mutant's patch to the tree.
func apply(ctx context.Context, tree string, f mutant, options ...string) error {
	command := exec.CommandContext(ctx, "git", append(append([]string{"apply"}, options...), f.path)...)
	command.Dir = tree
	// The tree is not a repository, so keep git from using an enclosing one.
	command.Env = append(os.Environ(), "GIT_CEILING_DIRECTORIES="+filepath.Dir(tree))
	if out, err := command.CombinedOutput(); err != nil {
		return fmt.Errorf("%w: %s", err, strings.TrimSpace(string(out)))
	}
	return nil
}
