package main

import (
	"bytes"
	"fmt"
	"os/exec"
	"slices"
	"strings"
)

// defaultBase returns the upstream of the current branch, or main if it has none.
func defaultBase(root string) string {
	upstream, err := output(root, "git", "rev-parse", "--abbrev-ref", "@{upstream}")
	if err != nil {
		return "main"
	}
	return strings.TrimSpace(upstream)
}

// changedFiles returns the files in which the working tree differs from the merge base of HEAD and base, including untracked ones.
// A renamed file counts under both names.
func changedFiles(root, base string) ([]string, error) {
	fork, err := output(root, "git", "merge-base", "--end-of-options", base, "HEAD")
	if err != nil {
		return nil, fmt.Errorf("HEAD has no merge base with %q; name a commit with BASE=COMMIT: %w", base, err)
	}
	tracked, err := output(root, "git", "diff", "-z", "--name-only", "--no-renames", strings.TrimSpace(fork), "--")
	if err != nil {
		return nil, err
	}
	untracked, err := output(root, "git", "ls-files", "-z", "--others", "--exclude-standard")
	if err != nil {
		return nil, err
	}
	files := strings.FieldsFunc(tracked+untracked, func(r rune) bool { return r == 0 })
	slices.Sort(files)
	return slices.Compact(files), nil
}

// output runs a program in dir and returns its standard output.
func output(dir, program string, args ...string) (string, error) {
	var stderr bytes.Buffer
	command := exec.Command(program, args...)
	command.Dir = dir
	command.Stderr = &stderr
	out, err := command.Output()
	if err != nil {
		return "", fmt.Errorf("%s %s: %w: %s", program, args[0], err, bytes.TrimSpace(stderr.Bytes()))
	}
	return string(out), nil
}
