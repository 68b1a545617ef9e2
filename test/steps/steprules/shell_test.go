//go:build sdks

package steprules

import (
	"cmp"
	_ "embed"
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"time"
)

//go:embed prelude.bash
var prelude string

// shellWorker is the command of the shell's worker. The payload is the path of a script, as JSON.
const shellWorker = `script=$(cat); script=${script#\"}; exec bash "${script%\"}"`

var exitCodes = map[string]string{
	"ok": "0", "hang": "hang", busy: "11", declined: "12", fatal: "100", cancelled: "122", childDied: "123", timedOut: "124",
}

// script translates a handler to the script that a user would write. Parsing JSON in the shell would add processes of its own, which the
// runtime would take for branches.
type script struct {
	strings.Builder
	job
	tries int // that enclose the current op
	err   error
}

// writeScript writes the scripts of a task and its children next to the ledger, and returns the path of the first.
func writeScript(j job) (string, error) {
	s := &script{job: j}
	s.line("%s\nLEDGER=%s\nnote begin %s$SUFFIX", prelude, j.Ledger, j.Task)
	s.block(j.Do)
	s.line(`echo '"done"'`)
	path := j.Ledger + "-" + strings.ReplaceAll(j.Task, "/", "-") + ".bash"
	return path, errors.Join(s.err, os.WriteFile(path, []byte(s.String()), 0o600))
}

func (s *script) line(format string, args ...any) { fmt.Fprintf(s, format+"\n", args...) }

func seconds(milliseconds int) float64 { return ms(milliseconds).Seconds() }

func (s *script) block(ops []op) {
	s.line(":")
	for _, o := range ops {
		switch o.Op {
		case "pause":
			s.line("pause %v %q", seconds(o.MS), o.After)
		case "try":
			s.try(o)
		case "parallel":
			s.parallel(o)
		case "shield":
			s.line("SHIELD=true")
			s.block(o.Do)
			s.line("SHIELD=false")
		case "status":
			s.line("rowlock step checkpoint %s --save %s || exit", o.Name, o.Value)
		case "version":
			s.line(`if [[ $(<"$LEDGER") == *" note deploy "* ]]; then`)
			s.block(o.Then["new"])
			s.line("else")
			s.block(o.Then["old"])
			s.line("fi")
		case "loop":
			s.line("n=$(rowlock step checkpoint %s --initial 0) || exit\nwhile ((n < %d)); do\nSUFFIX='#'$n", o.Name, o.Times)
			s.block(o.Do)
			s.line("rowlock step checkpoint %[1]s --save $((++n)) --forget %[1]s/ || exit\ndone\nSUFFIX=", o.Name)
		default:
			s.durable(o)
		}
	}
}

func (s *script) durable(o op) {
	function := "durable"
	if o.onlyStarts() {
		function = "start"
	}
	s.line("%s %s$SUFFIX %s || exit", function, cmp.Or(o.Name, strings.Join(o.Of, ",")), s.arguments(o))
	if len(o.Then) > 0 {
		s.line("case $value in")
		for _, winner := range slices.Sorted(maps.Keys(o.Then)) {
			s.line("%s)", winner)
			s.block(o.Then[winner])
			s.line(";;")
		}
		s.line("esac")
	}
}

// arguments returns those of 'rowlock step'.
func (s *script) arguments(o op) string {
	flags, mailbox, handles := "", cmp.Or(o.Mailbox, o.Name), strings.Join(o.Of, " ")
	if o.Timeout > 0 {
		flags += fmt.Sprintf(" --timeout %dms", o.Timeout)
	}
	if o.Attempts > 0 {
		flags += fmt.Sprintf(" --max-attempts %d", o.Attempts)
	}
	if o.Final {
		flags += " --final " + exitCodes[busy] + "," + exitCodes[declined]
	}
	command := "exec"
	if o.Op == "candidate" {
		command = o.Op
	}
	if o.Backoff > 0 {
		flags += fmt.Sprintf(" --retry-delays %v", ms(o.Backoff))
	}
	if o.KeyName != "" {
		flags += " --key-name " + o.KeyName
	}
	switch due := s.Started + int64(o.MS); {
	case o.Op == "step", o.Op == "candidate":
		return command + fmt.Sprintf(` %s%s -- bash -c 'effect "$@"' - %[1]s$SUFFIX %[3]v %q %d %s`,
			o.Name, flags, seconds(o.MS), o.After, o.Size, strings.Join(codes(o.Calls), " "))
	case o.Until == "date":
		return fmt.Sprintf("sleep %s --until %s", o.Name, time.UnixMilli(due).UTC().Format(time.RFC3339Nano))
	case o.Until == "difference":
		return fmt.Sprintf("sleep %s $((%d - ${EPOCHREALTIME/[.,]/} / 1000))ms", o.Name, due)
	case o.Op == "sleep", o.Op == "timer":
		return fmt.Sprintf("%s %s %dms", o.Op, o.Name, o.MS)
	case o.Op == "patched", o.Op == "now":
		return o.Op + " " + o.Name
	case o.Op == "receive":
		return fmt.Sprintf("receive %s %s%s", o.Name, mailbox, flags)
	case o.Op == "message":
		return fmt.Sprintf("signal %s --mailbox %s%s", o.Name, mailbox, flags)
	case o.Op == "spawn":
		path, err := writeScript(job{Ledger: s.Ledger, Task: o.Name, Started: s.Started, Do: o.Do})
		s.err = errors.Join(s.err, err)
		return fmt.Sprintf("spawn %s --kind job$SUFFIX --payload '%q' --retry-delays %v", o.Name, path, retryDelay)
	case o.Op == "race":
		return fmt.Sprintf("first %s %s --keep=%t", o.Name, handles, o.Keep)
	case o.Op != "await":
		s.err = fmt.Errorf("unknown op %q", o.Op)
	}
	return "all " + handles
}

func codes(names []string) (numbers []string) {
	for _, name := range names {
		numbers = append(numbers, exitCodes[name])
	}
	return numbers
}

func (s *script) subshell(ops []op, rest string) {
	s.line("(")
	s.block(ops)
	s.line(") %s", rest)
}

func (s *script) try(o op) {
	s.tries++
	defer func() { s.tries-- }()
	s.line("code=0")
	s.subshell(o.Do, "|| code=$?")
	if len(o.Catch) > 0 {
		s.line("case $code in %s)", strings.Join(codes(o.Catch), "|"))
		if !o.Rethrow {
			s.line("code=0")
		}
		s.subshell(o.Handle, "|| code=$?\nesac")
	}
	s.subshell(o.Finally, "|| exit\n((code == 0)) || exit $code")
}

// parallel fails fast only if that ends the script, because a script has no other ordinary way to cancel a job.
func (s *script) parallel(o op) {
	s.line("pids=()")
	jobs := min(cmp.Or(o.Limit, len(o.Branches)), len(o.Branches))
	for job := range jobs {
		if o.Limit == 0 {
			s.subshell(o.Branches[job], "& pids+=($!)")
			continue
		}
		s.line("(\ncode=0")
		for i := job; i < len(o.Branches); i += jobs {
			s.subshell(o.Branches[i], "|| code=$((code ? code : $?))")
		}
		s.line("exit $code\n) & pids+=($!)")
	}
	if o.FailFast && s.tries == 0 {
		s.line(`for _ in "${pids[@]}"; do wait -n || exit; done`)
		return
	}
	s.line(`code=0; for pid in "${pids[@]}"; do wait "$pid" || code=$((code ? code : $?)); done; ((code == 0)) || exit $code`)
}
