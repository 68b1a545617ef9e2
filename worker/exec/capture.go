package exec

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/rowlock/rowlock/internal/base/largevalue"
	"github.com/rowlock/rowlock/worker"
	"github.com/rowlock/rowlock/worker/internal/disclose"
	"github.com/rowlock/rowlock/worker/internal/journal"
	"github.com/rowlock/rowlock/worker/internal/result"
)

const (
	// errorTail leaves room for the exit status or a timeout in the 4 KiB of an error that the
	// servers store.
	errorTail = 4<<10 - 256
	// stdoutTail is how much of a failed program's standard output is added to the task's output.
	// The worker always has room for it.
	stdoutTail = 32 << 10
	// quotedLines and quotedBytes limit the standard output in an error that also has standard error.
	quotedLines, quotedBytes = 3, 1 << 10
)

// capture collects what one run of a program prints.
type capture struct {
	task   *worker.RawTask
	live   bool // standard output is copied to the task's output as it is written
	result largevalue.Output
	stdout tail
	stderr tail
}

func newCapture(t *worker.RawTask, live bool) *capture {
	return &capture{task: t, live: live, stdout: tail{limit: stdoutTail}, stderr: tail{limit: errorTail}}
}

func (c *capture) writers() (stdout, stderr io.Writer) {
	stdout = io.MultiWriter(&c.result, &c.stdout)
	if c.live {
		stdout = io.MultiWriter(stdout, c.task.Output())
	}
	return stdout, io.MultiWriter(&c.stderr, c.task.Output())
}

// succeeded stores the standard output as the result.
func (c *capture) succeeded() error {
	dropped, err := result.Store(c.task, c.result)
	if dropped && !c.live {
		result.ShowEnd(c.task, "standard output", c.result)
	}
	return err
}

// failed keeps the standard output of a program that has no result, and adds the end of what it
// printed to err. With payload keys, only the error's encrypted detail has that.
func (c *capture) failed(ctx context.Context, err error) error {
	c.keepStdout()
	if journal.From(ctx).HasKeys() {
		return disclose.WithPrivate(err, c.quote(true /* mayQuoteStdout */))
	}

	// Standard output may be part of a result. A codec encodes results and task output, but not the
	// messages of errors.
	switch text := c.quote(!c.task.EncodesResult()); {
	case text != "":
		return fmt.Errorf("%w: %s", err, text)
	case len(bytes.TrimSpace(c.stdout.bytes)) > 0:
		return fmt.Errorf("%w (see the task's output)", err)
	}
	return err
}

// quote returns the end of what the program printed: its standard error, or else its standard output
// if that is text.
func (c *capture) quote(mayQuoteStdout bool) string {
	text := bytes.TrimSpace(c.stderr.bytes)
	stdout := bytes.TrimSpace(c.stdout.bytes)
	switch end := stdout[max(0, len(stdout)-errorTail):]; {
	case !mayQuoteStdout:
	case len(text) == 0 && bytes.IndexByte(end, 0) < 0:
		text = end
	case len(text) > 0 && c.live:
		text = withStdout(text, stdout)
	}
	return strings.ToValidUTF8(string(text), "?")
}

// withStdout adds the last lines of stdout to stderr, because cron jobs often print their error
// there and only warnings to stderr. They come first, because the summary of an error prefers later
// lines.
func withStdout(stderr, stdout []byte) []byte {
	if len(stdout) == 0 || bytes.IndexByte(stdout, 0) >= 0 {
		return stderr
	}
	lines := bytes.Split(stdout[max(0, len(stdout)-quotedBytes):], []byte("\n"))
	quoted := bytes.Join(lines[max(0, len(lines)-quotedLines):], []byte("\n"))
	return slices.Concat(quoted, []byte("\n"), stderr[max(0, len(stderr)+len(quoted)+1-errorTail):])
}

func (c *capture) keepStdout() {
	if c.live || len(c.stdout.bytes) == 0 {
		return
	}
	title := "rowlock: standard output"
	if n := len(c.stderr.bytes); n > 0 && c.stderr.bytes[n-1] != '\n' {
		title = "\n" + title
	}
	if c.stdout.lost > 0 {
		title += fmt.Sprintf(", without its first %d bytes", c.stdout.lost)
	}
	fmt.Fprintf(c.task.Output(), "%s:\n%s\n", title, bytes.TrimSuffix(c.stdout.bytes, []byte("\n")))
}
