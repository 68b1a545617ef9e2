package session

import (
	"context"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/rowlock/rowlock/store/disk"
	"github.com/rowlock/rowlock/task"
)

// A local session belongs to a worker in a process that hosts the server, or that has joined it and
// may host it later. A task that crashes the host also erases the Keeper's memory, so the starts of
// such a session are replicated.
//
// The next host ends the previous host's sessions without waiting for their TTL, but the sessions
// of the other processes must survive. Each host therefore lists its own in a file. A session that
// is missing from the file expires after its TTL, so losing the file is safe.

// Host records that a session's worker runs in this process.
func (s *Keeper) Host(id uint64) {
	s.hostFileMu.Lock()
	defer s.hostFileMu.Unlock()
	s.mu.Lock()
	x := s.sessions[id]
	added := x != nil && !x.hosted
	if added {
		x.hosted = true
	}
	s.mu.Unlock()
	if !added || s.member.HostFile == "" {
		return
	}
	var list []byte
	for _, hosted := range s.hostedSessions() {
		list = append(list, hostLine(&hosted)...)
	}
	if err := disk.WriteDurably(s.member.HostFile, list); err != nil {
		s.member.Logger.Warn("after a crash, the running tasks of this process will wait for their session to expire", "error", err)
	}
}

// hostLine identifies a session in Member.HostFile. The ID is not enough, because a restored
// cluster issues it again.
func hostLine(of *task.Session) string { return fmt.Sprintf("%d %d\n", of.ID, of.OpenedAt) }

// ForgetLocalStarts keeps the tasks of this process from counting a worker death in the next one. A
// server calls it when it stops gracefully. The sessions stay open, because their handlers may
// still be running.
func (s *Keeper) ForgetLocalStarts(ctx context.Context) error {
	var cs []task.Command
	for _, hosted := range s.hostedSessions() {
		if hosted.Local {
			cs = append(cs, &task.RecordStarts{Session: hosted.ID})
		}
	}
	if len(cs) == 0 {
		return nil
	}
	return s.propose(ctx, cs)
}

// ExpireLocal makes the sessions of the previous host expire now. A server calls it before its own
// process can open a session.
func (s *Keeper) ExpireLocal() {
	list, _ := os.ReadFile(s.member.HostFile)
	listed := slices.Collect(strings.Lines(string(list)))
	if len(listed) == 0 {
		return
	}
	var open []task.Session
	s.member.Read(func(state task.View) { open = state.Sessions() })
	s.mu.Lock()
	defer s.mu.Unlock()
	for i := range open {
		if x := s.sessions[open[i].ID]; x != nil && slices.Contains(listed, hostLine(&open[i])) {
			x.expiring = true
			x.deadline = time.Now()
		}
	}
	s.wakeRun()
}

// hostedSessions returns the open sessions whose workers run in this process.
func (s *Keeper) hostedSessions() (hosted []task.Session) {
	var ids []uint64
	s.mu.Lock()
	for id, x := range s.sessions {
		if x.hosted {
			ids = append(ids, id)
		}
	}
	s.mu.Unlock()
	if len(ids) == 0 {
		return nil
	}
	s.member.Read(func(state task.View) {
		for _, id := range ids {
			if stored, open := state.Session(id); open {
				hosted = append(hosted, stored)
			}
		}
	})
	return hosted
}

func (s *Keeper) propose(ctx context.Context, cs []task.Command) error {
	done := make(chan error, 1)
	s.member.Submit(cs, true, func(_ []task.Result, err error) { done <- err })
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
}
