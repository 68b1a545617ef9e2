package raftfsm

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log"
	"log/slog"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
)

// raftLogger adapts a slog.Logger to the hclog.Logger interface that raft uses.
type raftLogger struct {
	logger *slog.Logger
	name   string
	args   []any
	level  hclog.Level
	recent *logDeduplicator
}

var _ hclog.Logger = (*raftLogger)(nil)

func newRaftLogger(l *slog.Logger) *raftLogger {
	return &raftLogger{logger: l, level: hclog.Debug, recent: &logDeduplicator{at: map[string]time.Time{}}}
}

var slogLevels = map[hclog.Level]slog.Level{
	hclog.Trace: slog.LevelDebug - 4, hclog.Debug: slog.LevelDebug, hclog.Info: slog.LevelInfo,
	hclog.Warn: slog.LevelWarn, hclog.Error: slog.LevelError,
}

// Log writes a message. It logs raft's info messages, routine warnings and repeated warnings at
// debug level.
func (l *raftLogger) Log(level hclog.Level, msg string, args ...any) {
	to := slogLevels[level]
	routine := level == hclog.Info || isFirstElection(msg, args) || peerFailureMessages[msg] || isLocalClose(args)
	if routine || (to >= slog.LevelWarn && l.recent.repeated(msg, args)) {
		to = slog.LevelDebug
	}
	if !l.logger.Enabled(context.Background(), to) {
		return
	}
	l.logger.Log(context.Background(), to, "raft: "+msg, plainArgs(args)...) //nolint:sloglint // the message is raft's
}

// peerFailureMessages are the messages that raft logs several times per second while a member is
// down. They are demoted to debug level, because peerOutages logs each outage once.
var peerFailureMessages = map[string]bool{
	"failed to heartbeat to": true, "failed to appendEntries to": true, "failed to contact": true,
	"failed to pipeline appendEntries": true, "failed to start pipeline replication to": true,
}

const (
	// quietFor is how long a message must be absent before it is logged at its own level again.
	quietFor = time.Minute
	// maxRemembered limits the number of messages that a logDeduplicator remembers.
	maxRemembered = 1000
)

// logDeduplicator remembers raft's recent messages for each peer. Without a quorum or on a full
// disk, raft repeats a message on every attempt.
type logDeduplicator struct {
	mu sync.Mutex // guards at
	at map[string]time.Time
}

// repeated records a message, and reports whether it also occurred within the last quietFor.
func (s *logDeduplicator) repeated(msg string, args []any) bool {
	key := msg
	for i := 0; i+1 < len(args); i += 2 {
		switch args[i] {
		case "peer", "target", "server-id", "from", "candidate":
			key += fmt.Sprint(" ", args[i+1])
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	now := time.Now()
	last, known := s.at[key]
	if len(s.at) >= maxRemembered {
		clear(s.at)
	}
	s.at[key] = now
	return known && now.Sub(last) < quietFor
}

// isFirstElection reports whether a message announces an election by a member that has never had a
// leader. That is normal at startup, unlike the loss of a leader.
func isFirstElection(msg string, args []any) bool {
	if msg != "heartbeat timeout reached, starting election" {
		return false
	}
	for i := 0; i+1 < len(args); i += 2 {
		if args[i] == "last-leader-id" {
			return fmt.Sprint(args[i+1]) == ""
		}
	}
	return false
}

// isLocalClose reports whether a message is about a connection or transport that this member closed
// itself, as it does when it stops.
func isLocalClose(args []any) bool {
	return slices.ContainsFunc(args, func(arg any) bool {
		err, ok := arg.(error)
		return ok && (errors.Is(err, net.ErrClosed) || errors.Is(err, raft.ErrTransportShutdown))
	})
}

// plainArgs resolves hclog's deferred formats, and converts values that would be JSON objects to
// strings. Log collectors reject a field that is a string in one line and an object in another.
func plainArgs(args []any) []any {
	out := make([]any, len(args))
	for i, a := range args {
		switch v := a.(type) {
		case hclog.Format:
			if len(v) > 0 {
				a = fmt.Sprintf(fmt.Sprint(v[0]), v[1:]...)
			}
		case raft.Server:
			a = string(v.ID)
		case fmt.Stringer:
			a = v.String()
		}
		out[i] = a
	}
	return out
}

func (l *raftLogger) Trace(msg string, args ...any) { l.Log(hclog.Trace, msg, args...) }

func (l *raftLogger) Debug(msg string, args ...any) { l.Log(hclog.Debug, msg, args...) }

func (l *raftLogger) Info(msg string, args ...any) { l.Log(hclog.Info, msg, args...) }

func (l *raftLogger) Warn(msg string, args ...any) { l.Log(hclog.Warn, msg, args...) }

func (l *raftLogger) Error(msg string, args ...any) { l.Log(hclog.Error, msg, args...) }

func (l *raftLogger) IsTrace() bool { return false }

func (l *raftLogger) IsDebug() bool { return l.enabled(slog.LevelDebug) }

func (l *raftLogger) IsInfo() bool { return l.enabled(slog.LevelDebug) }

func (l *raftLogger) IsWarn() bool { return l.enabled(slog.LevelWarn) }

func (l *raftLogger) IsError() bool { return l.enabled(slog.LevelError) }

func (l *raftLogger) enabled(level slog.Level) bool {
	return l.logger.Enabled(context.Background(), level)
}

func (l *raftLogger) ImpliedArgs() []any { return l.args }

func (l *raftLogger) With(args ...any) hclog.Logger {
	n := *l
	n.logger = l.logger.With(plainArgs(args)...)
	n.args = append(append([]any(nil), l.args...), args...)
	return &n
}

func (l *raftLogger) Name() string { return l.name }

func (l *raftLogger) Named(name string) hclog.Logger {
	if l.name != "" {
		name = l.name + "." + name
	}
	return l.ResetNamed(name)
}

func (l *raftLogger) ResetNamed(name string) hclog.Logger {
	n := *l
	n.name = name
	return &n
}

func (l *raftLogger) SetLevel(level hclog.Level) { l.level = level }

func (l *raftLogger) GetLevel() hclog.Level { return l.level }

func (l *raftLogger) StandardLogger(*hclog.StandardLoggerOptions) *log.Logger {
	return slog.NewLogLogger(l.logger.Handler(), slog.LevelInfo)
}

func (l *raftLogger) StandardWriter(o *hclog.StandardLoggerOptions) io.Writer {
	return l.StandardLogger(o).Writer()
}
