package main

import (
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// tuning holds the flags that change how servers run. Results with any of them are not published.
type tuning struct {
	binary    string
	env, args []string
	cpus      float64
}

func (t *tuning) defineFlags() {
	flag.StringVar(&t.binary, "rowlock", "", "Rowlock's binary (default: rowlock in -programs or PATH)")
	flag.Func("env", "a variable for Rowlock's servers, as KEY=value; can be repeated", func(text string) error {
		if !strings.Contains(text, "=") {
			return errors.New("want KEY=value")
		}
		t.env = append(t.env, text)
		return nil
	})
	flag.Func("server-args", "additional flags for Rowlock's servers, separated by spaces", func(text string) error {
		t.args = append(t.args, strings.Fields(text)...)
		return nil
	})
	flag.Float64Var(&t.cpus, "cpus", 0, "limit each system's servers together to this many cores with a cgroup, as in a pod; needs root")
}

func (t *tuning) changed() bool {
	return t.binary != "" || t.env != nil || t.args != nil || t.cpus != 0
}

const (
	cgroupRoot = "/sys/fs/cgroup"
	// quotaPeriod is Kubernetes' default, in microseconds.
	quotaPeriod = 100_000
)

// cgroup is the directory of a control group. The zero value is no group.
type cgroup string

// newCgroup creates a cgroup with a CPU quota.
func newCgroup(cpus float64) (cgroup, error) {
	own, err := os.ReadFile("/proc/self/cgroup")
	if err != nil {
		return "", err
	}
	parent, settings, err := planCgroup(cgroupRoot, string(own), int(cpus*quotaPeriod))
	if err != nil {
		return "", err
	}
	dir, err := os.MkdirTemp(parent, "rowlock-peers-")
	if err != nil {
		return "", err
	}
	for _, s := range settings {
		if err := os.WriteFile(filepath.Join(dir, s.file), []byte(s.value), 0o644); err != nil {
			return "", errors.Join(err, os.Remove(dir))
		}
	}
	return cgroup(dir), nil
}

type cgroupSetting struct{ file, value string }

// planCgroup returns where to create a cgroup and how to set its quota, given the text of /proc/self/cgroup.
func planCgroup(root, own string, quota int) (parent string, settings []cgroupSetting, err error) {
	unified := ""
	for line := range strings.Lines(own) {
		_, rest, _ := strings.Cut(strings.TrimSpace(line), ":")
		controllers, path, _ := strings.Cut(rest, ":")
		if slices.Contains(strings.Split(controllers, ","), "cpu") {
			return filepath.Join(root, "cpu", path),
				[]cgroupSetting{{"cpu.cfs_period_us", fmt.Sprint(quotaPeriod)}, {"cpu.cfs_quota_us", fmt.Sprint(quota)}}, nil
		}
		if controllers == "" {
			unified = filepath.Join(root, path)
		}
	}
	// In version 2, a group with processes cannot pass controllers to its children, so the parent is the nearest group that does.
	for dir := unified; strings.HasPrefix(dir, root); dir = filepath.Dir(dir) {
		passed, _ := os.ReadFile(filepath.Join(dir, "cgroup.subtree_control")) // an unreadable group is unsuitable
		if slices.Contains(strings.Fields(string(passed)), "cpu") {
			return dir, []cgroupSetting{{"cpu.max", fmt.Sprint(quota, " ", quotaPeriod)}}, nil
		}
	}
	return "", nil, errors.New("no cgroup of this process offers the cpu controller")
}

// wrap returns a command that runs a program in the group. It enters the group first, because Go programs read their quota at startup.
func (g cgroup) wrap(program string, args []string) (string, []string) {
	if g == "" {
		return program, args
	}
	return "/bin/sh", append([]string{"-c", `echo $$ >"$0/cgroup.procs" && exec "$@"`, string(g), program}, args...)
}

// remove removes the group, whose processes must have exited.
func (g cgroup) remove() error {
	if g == "" {
		return nil
	}
	return os.Remove(string(g))
}
