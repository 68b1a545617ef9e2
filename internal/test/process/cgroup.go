package process

import (
	"errors"
	"os"
	"path/filepath"
	"strconv"
	"strings"
)

// NewCgroup creates a cgroup of version 1 or 2 below this process's own, limited to the given bytes of memory. It needs Linux and usually
// root. The caller must remove the returned directory.
func NewCgroup(memory int64) (dir string, err error) {
	own, err := os.ReadFile("/proc/self/cgroup")
	if err != nil {
		return "", err
	}
	parent, limit := "", ""
	for line := range strings.Lines(string(own)) {
		switch fields := strings.SplitN(strings.TrimSpace(line), ":", 3); {
		case fields[1] == "memory":
			parent, limit = filepath.Join("/sys/fs/cgroup/memory", fields[2]), "memory.limit_in_bytes"
		case fields[1] == "" && parent == "":
			parent, limit = filepath.Join("/sys/fs/cgroup", fields[2]), "memory.max"
		}
	}
	if parent == "" {
		return "", errors.New("this process is in no cgroup")
	}
	if dir, err = os.MkdirTemp(parent, "rowlock-test-"); err != nil {
		return "", err
	}
	file, err := os.OpenFile(filepath.Join(dir, limit), os.O_WRONLY, 0)
	if err == nil {
		_, err = file.WriteString(strconv.FormatInt(memory, 10))
		err = errors.Join(err, file.Close())
	}
	if err != nil {
		return "", errors.Join(err, os.Remove(dir))
	}
	return dir, nil
}
