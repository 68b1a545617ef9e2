package server

import (
	"testing"
	"testing/fstest"
)

func cgroupFile(text string) *fstest.MapFile { return &fstest.MapFile{Data: []byte(text)} }

func TestCgroupLimit(t *testing.T) {
	for _, c := range []struct {
		name string
		root fstest.MapFS
		want int64
	}{
		{"no cgroups", fstest.MapFS{}, 0},
		{"a container", fstest.MapFS{"proc/self/cgroup": cgroupFile("0::/\n"), "sys/fs/cgroup/memory.max": cgroupFile("2147483648\n")}, 2 << 30},
		{"a container that sees the host's names", fstest.MapFS{
			"proc/self/cgroup": cgroupFile("0::/kubepods/pod1/c1\n"), "sys/fs/cgroup/memory.max": cgroupFile("2147483648\n"),
		}, 2 << 30},
		{"a service below a smaller slice", fstest.MapFS{
			"proc/self/cgroup":                                      cgroupFile("0::/system.slice/rowlock.service\n"),
			"sys/fs/cgroup/system.slice/memory.max":                 cgroupFile("1073741824\n"),
			"sys/fs/cgroup/system.slice/rowlock.service/memory.max": cgroupFile("2147483648\n"),
		}, 1 << 30},
		{"without a limit", fstest.MapFS{"proc/self/cgroup": cgroupFile("0::/\n"), "sys/fs/cgroup/memory.max": cgroupFile("max\n")}, 0},
		{"version 1", fstest.MapFS{
			"proc/self/cgroup": cgroupFile("5:cpu:/\n4:memory:/c1\n0::/\n"), "sys/fs/cgroup/memory/c1/memory.limit_in_bytes": cgroupFile("1073741824\n"),
		}, 1 << 30},
	} {
		if got := cgroupLimit(c.root); got != c.want {
			t.Errorf("%s: %d, want %d", c.name, got, c.want)
		}
	}
}

func TestCgroupCores(t *testing.T) {
	for _, c := range []struct {
		name  string
		files map[string]string // below sys/fs/cgroup
		group string
		want  float64
	}{
		{"no cgroups", nil, "", 0},
		{"a container", map[string]string{"cpu.max": "50000 100000\n"}, "0::/\n", 0.5},
		{"without a limit", map[string]string{"cpu.max": "max 100000\n"}, "0::/\n", 0},
		{"below a smaller slice", map[string]string{"a/cpu.max": "15000 10000\n", "a/b/cpu.max": "200000 100000\n"}, "0::/a/b\n", 1.5},
		{"version 1", map[string]string{
			"cpu/cpu.cfs_quota_us": "-1\n", "cpu/cpu.cfs_period_us": "100000\n",
			"cpu/c1/cpu.cfs_quota_us": "200000\n", "cpu/c1/cpu.cfs_period_us": "100000\n",
		}, "3:cpuset:/\n2:cpu,cpuacct:/c1\n0::/\n", 2},
	} {
		root := fstest.MapFS{"proc/self/cgroup": cgroupFile(c.group)}
		for name, text := range c.files {
			root["sys/fs/cgroup/"+name] = cgroupFile(text)
		}
		if got := cgroupCores(root); got != c.want {
			t.Errorf("%s: got %v cores, want %v", c.name, got, c.want)
		}
	}
}
