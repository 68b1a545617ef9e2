package cli

import (
	"io"
	"log/slog"
	"time"

	"github.com/spf13/cobra"

	"github.com/rowlock/rowlock/internal/logrotate"
)

// LogFlags configure the log's level, format and destination, which is stderr or a rotated file.
type LogFlags struct {
	p      *Program
	level  string
	format string
	file   string
	size   ByteSize
	age    time.Duration
	files  int

	open *logrotate.File // nil until the file is opened
}

// minLogSize is the minimum value of --log-size. It is large enough for the longest log lines.
const minLogSize = 64 << 10

// LogFlags registers the logging flags.
func (p *Program) LogFlags(cmd *cobra.Command) *LogFlags {
	l := &LogFlags{p: p, size: 64 << 20}
	flags := cmd.Flags()
	flags.StringVar(&l.level, "log-level", "info", "log level: debug, info, warn or error")
	flags.StringVar(&l.format, "log-format", "auto", "log format: text, json, or auto (text on a terminal, otherwise json)")
	flags.StringVar(&l.file, "log-file", "", "log to this file instead of stderr")
	flags.Var(&l.size, "log-size", "rotate --log-file at this size, to FILE.1, FILE.2 and so on")
	flags.DurationVar(&l.age, "log-age", 0, "also rotate --log-file at this age (default: never)")
	flags.IntVar(&l.files, "log-files", 5, "number of rotated log files to keep")
	Settings(flags, "log-level", "log-format", "log-file", "log-size", "log-age", "log-files")
	return l
}

// Quiet raises the log level to warn if the log goes to stderr.
func (l *LogFlags) Quiet() {
	if l.file == "" {
		l.level = "warn"
	}
}

// formatLogAttr formats durations with a unit, because JSON would otherwise show nanoseconds. It
// converts times to UTC, like all command output.
func formatLogAttr(_ []string, a slog.Attr) slog.Attr {
	switch a.Value.Kind() {
	case slog.KindDuration:
		a.Value = slog.StringValue(a.Value.Duration().String())
	case slog.KindTime:
		a.Value = slog.TimeValue(a.Value.Time().UTC())
	}
	return a
}

// Logger returns a logger as configured by the flags. All loggers created from l share one log file.
func (l *LogFlags) Logger() (*slog.Logger, error) {
	var level slog.Level
	if err := level.UnmarshalText([]byte(l.level)); err != nil {
		return nil, Usagef("--log-level %q: want debug, info, warn or error", l.level)
	}
	to, err := l.writer()
	if err != nil {
		return nil, err
	}
	options := &slog.HandlerOptions{Level: level, ReplaceAttr: formatLogAttr}
	switch {
	case l.format == "text", l.format == "auto" && IsTerminal(to):
		return slog.New(slog.NewTextHandler(to, options)), nil
	case l.format == "json", l.format == "auto":
		return slog.New(slog.NewJSONHandler(to, options)), nil
	}
	return nil, Usagef("--log-format %q: want text, json or auto", l.format)
}

// writer returns the log's destination, and opens the log file on first use.
func (l *LogFlags) writer() (io.Writer, error) {
	switch {
	case l.file == "":
		return l.p.Stderr, nil
	case l.size < minLogSize:
		return nil, Usagef("--log-size %s: want at least 64KiB", l.size.String())
	case l.age < 0:
		return nil, Usagef("--log-age %s: want 0s or more", l.age)
	case l.files < 0:
		return nil, Usagef("--log-files %d: want 0 or more", l.files)
	}
	if l.open == nil {
		file := &logrotate.File{Path: l.file, Size: int64(l.size), Age: l.age, Keep: l.files, Else: l.p.Stderr, Now: l.p.Now}
		if err := file.Open(); err != nil {
			return nil, Usagef("--log-file %s: %s", l.file, Cause(err))
		}
		l.open = file
	}
	return l.open, nil
}
