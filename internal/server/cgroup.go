package server

import (
	"io/fs"
	"path"
	"slices"
	"strconv"
	"strings"
)

// cgroupLimit returns the smallest memory limit of this process's cgroup and its ancestors, in
// bytes, or 0 if there is none.
func cgroupLimit(root fs.FS) int64 {
	return smallestLimit(root, "memory", func(dir string) int64 {
		if numbers := readNumbers(root, dir, "memory.max", "memory.limit_in_bytes"); len(numbers) == 1 {
			return numbers[0]
		}
		return 0
	})
}

// cgroupCores returns the smallest CPU quota of this process's cgroup and its ancestors, in cores,
// or 0 if there is none.
func cgroupCores(root fs.FS) float64 {
	return smallestLimit(root, "cpu", func(dir string) float64 {
		if numbers := readNumbers(root, dir, "cpu.max", "cpu.cfs_quota_us", "cpu.cfs_period_us"); len(numbers) == 2 {
			return float64(numbers[0]) / float64(numbers[1])
		}
		return 0
	})
}

// readNumbers returns the positive numbers in those of the files that exist. A cgroup without a
// limit has "max" or -1 instead.
func readNumbers(root fs.FS, dir string, files ...string) (numbers []int64) {
	for _, file := range files {
		text, _ := fs.ReadFile(root, path.Join(dir, file)) // each version of cgroups has its own files
		for word := range strings.FieldsSeq(string(text)) {
			if n, err := strconv.ParseInt(word, 10, 64); err == nil && n > 0 {
				numbers = append(numbers, n)
			}
		}
	}
	return numbers
}

// smallestLimit reads a controller's limit for this process's group and all its ancestors. A
// container may see the host's name for its group, while its own files are at the mount point.
func smallestLimit[T int64 | float64](root fs.FS, controller string, read func(dir string) T) (limit T) {
	mount, group := findCgroup(root, controller)
	if mount == "" {
		return 0
	}
	for dir := path.Join("/", group); ; dir = path.Dir(dir) {
		if n := read(path.Join(mount, dir)); n > 0 && (limit == 0 || n < limit) {
			limit = n
		}
		if dir == "/" {
			return limit
		}
	}
}

// findCgroup returns a controller's mount point and this process's group in it. Both are empty
// without cgroups.
func findCgroup(root fs.FS, controller string) (mount, group string) {
	text, _ := fs.ReadFile(root, "proc/self/cgroup")
	for line := range strings.Lines(string(text)) {
		_, rest, _ := strings.Cut(strings.TrimSpace(line), ":")
		controllers, name, _ := strings.Cut(rest, ":")
		switch {
		case slices.Contains(strings.Split(controllers, ","), controller): // version 1
			return "sys/fs/cgroup/" + controller, name
		case controllers == "":
			mount = "sys/fs/cgroup"
			group = name
		}
	}
	return mount, group
}
