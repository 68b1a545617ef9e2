package node

import (
	"cmp"
	"context"
	"sync/atomic"

	"github.com/rowlock/rowlock/raftfsm"
	"github.com/rowlock/rowlock/task"
)

// Audit is the audit note of a request. It is recorded with the request's commands or, if there are
// none, after the request.
type Audit struct {
	Note task.AuditNote // without its Target, which NoteOf builds
	Description
	// Describe, if set, refines the description of the request with what one of its commands will change.
	Describe func(task.Command, *Description)
	recorded atomic.Bool
}

// Description has the parts of an audit record's target; see task.AuditTarget.
type Description struct {
	Names   string
	Changes []string
	IDs     []task.ID
}

// NoteOf returns the note for some commands of the request, or for none.
func (a *Audit) NoteOf(cs ...task.Command) task.AuditNote {
	description := a.Description
	if len(cs) == 1 && a.Describe != nil {
		a.Describe(cs[0], &description)
	}
	note := a.Note
	note.Target = task.AuditTarget(description.Names, description.Changes, description.IDs)
	return note
}

type auditKey struct{}

// BeginAudit returns a context whose proposals are recorded in the audit log.
func BeginAudit(ctx context.Context, a *Audit) context.Context {
	return context.WithValue(ctx, auditKey{}, a)
}

// Recorded reports whether the note has been attached to a proposal.
func (a *Audit) Recorded() bool { return a.recorded.Load() }

// Noted returns a context whose proposals are not audited. A request uses it once its audit record
// has been written.
func Noted(ctx context.Context) context.Context { return context.WithValue(ctx, auditKey{}, nil) }

// SkipAudit leaves a request that has nothing to change out of the audit log.
func SkipAudit(ctx context.Context) {
	if a, ok := ctx.Value(auditKey{}).(*Audit); ok {
		a.recorded.Store(true)
	}
}

// Audits reports whether the commands that are proposed with ctx get an audit record.
func Audits(ctx context.Context) bool {
	_, ok := ctx.Value(auditKey{}).(*Audit)
	return ok
}

// Author returns the name of an audited request's caller or, if it has none, its address.
func Author(ctx context.Context) string {
	if a, ok := ctx.Value(auditKey{}).(*Audit); ok {
		return cmp.Or(a.Note.Who, a.Note.From)
	}
	return ""
}

// audited adds the request's audit note, if any, to the commands of one entry. Several commands
// share a record.
func audited(ctx context.Context, cs []task.Command, done func([]task.Result, error)) ([]task.Command, func([]task.Result, error)) {
	a, ok := ctx.Value(auditKey{}).(*Audit)
	if !ok {
		return cs, done
	}
	wasRecorded := a.recorded.Swap(true)
	if len(cs) == 1 {
		single := &task.Audited{Note: a.NoteOf(cs...), Command: cs[0]}
		return []task.Command{single}, func(results []task.Result, err error) {
			if len(results) == 1 && results[0].LostRace() { // the request's outcome has yet to be recorded
				a.recorded.Store(wasRecorded)
			}
			done(results, err)
		}
	}
	group := &task.AuditGroup{Note: a.NoteOf(cs...), Commands: uint32(len(cs))}
	return append([]task.Command{group}, cs...), func(results []task.Result, err error) { done(results[min(1, len(results)):], err) }
}

// maxGroupBytes limits the size of the commands that share an entry. It leaves space for their
// request owners and the audit note.
const maxGroupBytes = raftfsm.MaxEntryBytes / 2

// SubmitGrouped replicates commands in order and in few entries, each with one audit record that
// counts its changes.
func SubmitGrouped(ctx context.Context, n Writer, cs []task.Command) (results []task.Result, err error) {
	var encoded []byte
	for len(cs) > 0 {
		size := 0
		for encoded = encoded[:0]; size < len(cs); size++ {
			encoded = task.AppendCommand(encoded, cs[size])
			if size > 0 && len(encoded) > maxGroupBytes {
				break
			}
		}
		part, err := submitTogether(ctx, n, cs[:size], false)
		if err != nil {
			return nil, err
		}
		results = append(results, part...)
		cs = cs[size:]
	}
	return results, nil
}
