package cli

import (
	"fmt"
	"io"
	"os"
	"strings"
	"time"

	"github.com/mattn/go-isatty"
	"golang.org/x/sys/unix"

	"github.com/rowlock/rowlock/internal/render"
)

// Program contains the environment of one invocation of rowlock. Commands use it instead of the
// process's environment and standard streams, so that tests can run many invocations in one
// process. Stdout and Stderr escape control characters; see render.Guard.
type Program struct {
	Stdin   io.Reader
	Stdout  io.Writer
	Stderr  io.Writer
	Env     []string // KEY=value
	Now     func() time.Time
	Version string // of this build

	// KnownSettings returns the settings of all commands, which it has to build.
	KnownSettings func() []string
}

// IsTerminal reports whether a reader or writer is a terminal.
func IsTerminal(stream any) bool {
	if w, ok := stream.(io.Writer); ok {
		stream = render.Unguarded(w)
	}
	file, ok := stream.(*os.File)
	return ok && (isatty.IsTerminal(file.Fd()) || isatty.IsCygwinTerminal(file.Fd()))
}

// Exact returns the writer for data that must arrive byte for byte, such as an export. Only a
// terminal stays guarded.
func Exact(w io.Writer) io.Writer {
	if IsTerminal(w) {
		return w
	}
	return render.Unguarded(w)
}

// TellUnread warns on stderr if stdin has data that the command does not read, and adds the
// consequence to the warning. This is not an error, because a command in a shell loop inherits the
// loop's stdin.
func (p *Program) TellUnread(consequence string) {
	if file, ok := p.Stdin.(*os.File); ok && hasUnreadData(file) {
		fmt.Fprintf(p.Stderr, "Standard input was not read, and %s.\n", consequence)
	}
}

// hasUnreadData reports, without blocking, whether a regular file or a pipe has data to read.
func hasUnreadData(file *os.File) bool {
	info, err := file.Stat()
	switch {
	case err != nil:
		return false
	case info.Mode().IsRegular():
		at, err := file.Seek(0, io.SeekCurrent)
		return err == nil && at < info.Size()
	case info.Mode()&os.ModeNamedPipe != 0:
		fds := []unix.PollFd{{Fd: int32(file.Fd()), Events: unix.POLLIN}}
		n, err := unix.Poll(fds, 0)
		return err == nil && n > 0 && fds[0].Revents&unix.POLLIN != 0
	}
	return false
}

// Getenv returns the value of a variable in p.Env, or "" if it is not set.
func (p *Program) Getenv(name string) string {
	for i := len(p.Env) - 1; i >= 0; i-- { // The last definition takes precedence.
		if value, ok := strings.CutPrefix(p.Env[i], name+"="); ok {
			return value
		}
	}
	return ""
}
