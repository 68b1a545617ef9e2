package node

import (
	"context"
	"sync/atomic"

	"github.com/rowlock/rowlock/raftfsm"
	"github.com/rowlock/rowlock/task"
)

// Audit is the note of a call that is to be recorded: with the commands that the call proposes, or else behind it.
type Audit struct {
	Note     task.AuditNote
	recorded atomic.Bool
}

type auditKey struct{}

// BeginAudit has whatever a call proposes recorded.
func BeginAudit(ctx context.Context, a *Audit) context.Context {
	return context.WithValue(ctx, auditKey{}, a)
}

// Recorded reports whether the call has proposed anything.
func (a *Audit) Recorded() bool { return a.recorded.Load() }

// Noted is for what a call proposes once its record is made.
func Noted(ctx context.Context) context.Context { return context.WithValue(ctx, auditKey{}, nil) }

// Audits reports whether the commands that are proposed with ctx get an audit record.
func Audits(ctx context.Context) bool {
	_, ok := ctx.Value(auditKey{}).(*Audit)
	return ok
}

// audited adds the note of a call, if it has one, to the commands of one entry. Several commands share a record, which requires
// task.LevelAuditGroup.
func audited(ctx context.Context, cs []task.Command, done func([]task.Result, error)) ([]task.Command, func([]task.Result, error)) {
	a, ok := ctx.Value(auditKey{}).(*Audit)
	if !ok {
		return cs, done
	}
	a.recorded.Store(true)
	if len(cs) == 1 {
		return []task.Command{&task.Audited{Note: a.Note, Command: cs[0]}}, done
	}
	group := &task.AuditGroup{Note: a.Note, Commands: uint32(len(cs))}
	return append([]task.Command{group}, cs...), func(results []task.Result, err error) { done(results[min(1, len(results)):], err) }
}

// maxGroupBytes bounds the commands that share an entry. It leaves room for their request owners and the audit note.
const maxGroupBytes = raftfsm.MaxEntryBytes / 2

// SubmitGrouped replicates commands in order and in few entries, each with one audit record that counts its changes. It requires
// task.LevelAuditGroup.
func SubmitGrouped(ctx context.Context, n Writer, cs []task.Command) (results []task.Result, err error) {
	var encoded []byte
	for len(cs) > 0 {
		size := 0
		for encoded = encoded[:0]; size < len(cs); size++ {
			if encoded = task.AppendCommand(encoded, cs[size]); size > 0 && len(encoded) > maxGroupBytes {
				break
			}
		}
		part, err := submitTogether(ctx, n, cs[:size], false)
		if err != nil {
			return nil, err
		}
		results, cs = append(results, part...), cs[size:]
	}
	return results, nil
}
