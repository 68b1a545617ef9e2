package exec_test

import (
	"os"
	osexec "os/exec"
	"testing"

	"github.com/rowlock/rowlock/internal/test/eventually"
)

// killedWorkerDir makes the test binary a worker that runs the job in this directory.
const killedWorkerDir = "ROWLOCK_TEST_KILLED_WORKER"

func TestProgramsOfAKilledWorker(t *testing.T) {
	const job = `ready; await test -e go; echo alive >out`
	for name, test := range map[string]struct {
		command  string
		survives bool
	}{
		"child":    {command: "bash job"},
		"pipeline": {command: "bash job | cat"},
		"orphan":   {command: "(bash job &); sleep 100"},
		"daemon":   {command: "setsid bash job", survives: true},
		"crontab":  {command: "bash job", survives: true},
	} {
		t.Run(name, func(t *testing.T) {
			s := newScriptTest(t, test.command, job)
			s.config.Crontab = name == "crontab"
			if dir := os.Getenv(killedWorkerDir); dir != "" {
				s.config.Dir = dir
				s.run(t.Context())
				return
			}

			worker := osexec.CommandContext(t.Context(), os.Args[0], "-test.run=^"+t.Name()+"$")
			worker.Env = append(os.Environ(), killedWorkerDir+"="+s.config.Dir, "TMPDIR="+s.config.Dir)
			if err := worker.Start(); err != nil {
				t.Fatal(err)
			}
			eventually.True(t, "the job has started", func() bool { return len(readPIDs(s.path("pid"))) > 0 })
			worker.Process.Kill()
			worker.Wait()

			s.write("go", "")
			s.awaitGone()
			if test.survives {
				s.expect("alive\n")
			} else {
				s.expect("")
			}
		})
	}
}
