package exec

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/user"
	"strconv"
	"strings"

	"github.com/rowlock/rowlock/worker"
	"github.com/rowlock/rowlock/worker/internal/disclose"
)

// CrontabKind is the kind of the tasks that 'rowlock schedule import' creates for the entries of a
// crontab.
const CrontabKind = "command"

// cronPath is the search path of a command that does not inherit the worker's environment.
const cronPath = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"

// account is a user other than the worker's.
type account struct {
	uid, gid uint32
	groups   []uint32
}

// forEntry returns the configuration that runs the crontab entry in a task's payload.
func (c Config) forEntry(t *worker.RawTask) (Config, error) {
	var entry struct {
		Command, User, Dir string
		Once               bool
	}
	if json.Unmarshal(t.Payload, &entry) != nil || strings.TrimSpace(entry.Command) == "" {
		return c, worker.Permanent(errors.New(`the payload is not a crontab entry: want a JSON object with "command"`))
	}
	owner := currentUser()
	if entry.User != "" && entry.User != owner.Username {
		var err error
		if owner, c.account, err = otherUser(entry.User, owner); err != nil {
			return c, disclose.As(err, "this worker cannot run as the entry's user")
		}
	}
	if c.account != nil {
		c.Env = []string{"PATH=" + cronPath} // the worker's variables may hold its credentials
		for _, name := range []string{"LANG", "LC_ALL", "TZ"} {
			if value, ok := os.LookupEnv(name); ok {
				c.Env = append(c.Env, name+"="+value)
			}
		}
	}
	c.Env = append([]string{"SHELL=/bin/sh", "HOME=" + owner.HomeDir, "LOGNAME=" + owner.Username, "USER=" + owner.Username}, c.Env...)
	c.Command = entry.Command
	c.Dir = cmp.Or(entry.Dir, c.Dir)
	c.once = entry.Once
	switch {
	case c.Dir == "" && isDir(owner.HomeDir):
		c.Dir = owner.HomeDir
	case c.Dir == "": // system accounts often have no home directory
		c.Dir = "/"
	case !isDir(c.Dir):
		return c, disclose.As(fmt.Errorf("the command's working directory %s does not exist", c.Dir), "the working directory does not exist")
	}
	return c, nil
}

func isDir(path string) bool {
	info, err := os.Stat(path)
	return err == nil && info.IsDir()
}

// currentUser returns the worker's user. In a container, it may have no entry in /etc/passwd.
func currentUser() user.User {
	id := strconv.Itoa(os.Geteuid())
	u := user.User{Uid: id, Username: id, HomeDir: "/"}
	if found, err := user.Current(); err == nil {
		u = *found
	}
	u.HomeDir = cmp.Or(os.Getenv("HOME"), u.HomeDir)
	return u
}

// otherUser looks up the user that an entry names. The account is nil if that is another name for
// the worker's user.
func otherUser(name string, self user.User) (user.User, *account, error) {
	u, err := user.Lookup(name)
	switch {
	case err != nil:
		return self, nil, fmt.Errorf("the entry must run as %s, and this worker cannot find that user: %w", name, err)
	case u.Uid == self.Uid:
		return *u, nil, nil
	case os.Geteuid() != 0:
		return self, nil, fmt.Errorf("the entry must run as %[1]s, and this worker runs as %[2]s: run it as %[1]s or root", name, self.Username)
	}
	groups, err := u.GroupIds()
	if err != nil {
		return self, nil, fmt.Errorf("the groups of user %s: %w", name, err)
	}
	var ids []uint32
	for _, text := range append([]string{u.Uid, u.Gid}, groups...) {
		id, err := strconv.ParseUint(text, 10, 32)
		if err != nil {
			return self, nil, fmt.Errorf("user %s: %w", name, err)
		}
		ids = append(ids, uint32(id))
	}
	return *u, &account{uid: ids[0], gid: ids[1], groups: ids[2:]}, nil
}
