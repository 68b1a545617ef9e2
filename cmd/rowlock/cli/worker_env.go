package cli

import (
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/rowlock/rowlock/input"
	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

// workerEnvPrefix is the prefix of the variables in which a worker passes its connection settings
// to the programs that it runs. They are separate from the usual variables and have the lowest
// precedence, so they never override a program's own environment or config file.
const workerEnvPrefix = envPrefix + "WORKER_"

// WorkerEnv returns the variables that let a worker's programs connect as the worker does. Call it
// after Config.
func (f *ClientFlags) WorkerEnv() ([]string, error) {
	env := []string{workerEnvPrefix + "ADDR=" + strings.Join(f.addrs, ",")}
	for name, path := range map[string]string{"TOKEN_FILE": f.tokenFile, "TLS_CA": f.tls.ca, "TLS_CERT": f.tls.cert, "TLS_KEY": f.tls.key} {
		if path != "" {
			var err error
			if path, err = filepath.Abs(path); err != nil { // the program may change its directory
				return nil, err
			}
		}
		env = append(env, workerEnvPrefix+name+"="+path)
	}
	return env, nil
}

// addLease identifies the calling task in a request that adds work, so that the work of a worker's
// program is a follow-up of its task. It is called for every request, and ignores other request
// types.
func (p *Program) addLease(request any) {
	token, err := strconv.ParseUint(p.Getenv("ROWLOCK_LEASE_TOKEN"), 10, 64)
	lease := &rowlockv1.BatchMember{TaskId: p.Getenv("ROWLOCK_TASK_ID"), Token: token}
	if err != nil || lease.GetTaskId() == "" {
		return
	}
	var tasks []*rowlockv1.NewTask
	switch r := request.(type) {
	case *rowlockv1.EnqueueRequest:
		tasks = r.GetTasks()
	case *rowlockv1.EnqueueGraphRequest:
		tasks = r.GetTasks()
	case *rowlockv1.SignalTaskRequest:
		tasks = append(tasks, r.GetStart())
	case *rowlockv1.CreateBatchRequest:
		r.AddedBy = lease
	}
	for _, t := range tasks {
		if t != nil && t.GetAddedBy() == nil {
			t.AddedBy = lease
		}
	}
}

func (f *ClientFlags) workerSetting(name string) string {
	return input.Trim(f.p.Getenv(workerEnvPrefix + name))
}

// inheritAddrs uses the worker's servers if none are configured.
func (f *ClientFlags) inheritAddrs() {
	if addrs := f.workerSetting("ADDR"); addrs != "" && f.addrFlag != nil && !f.addrFlag.Changed {
		f.addrs = strings.Split(addrs, ",")
	}
	f.addrFlag = nil
}

// inheritCredentials fills in missing credentials with the worker's, unless the command connects to
// other servers.
func (f *ClientFlags) inheritCredentials() {
	if addrs := f.workerSetting("ADDR"); addrs != "" {
		known := strings.Split(addrs, ",")
		if !slices.ContainsFunc(f.addrs, func(addr string) bool { return slices.Contains(known, addr) }) {
			return
		}
	}
	if f.tls.ca == "" {
		f.tls.ca = f.workerSetting("TLS_CA")
	}
	if f.tls.cert == "" && f.tls.key == "" {
		f.tls.cert = f.workerSetting("TLS_CERT")
		f.tls.key = f.workerSetting("TLS_KEY")
	}
	if f.token() == nil {
		f.tokenFile = f.workerSetting("TOKEN_FILE")
	}
}
