package access_test

import (
	"context"
	"log/slog"
	"testing"
	"time"

	"github.com/rowlock/rowlock/rpc/access"
)

// follower presents a node's state as that of a member that is not the leader.
type follower struct{ access.Member }

func (*follower) Serving() bool       { return false }
func (*follower) OtherLeader() string { return "leader" }

// A follower that was recently in sync, but has not yet applied a new token, catches up before it denies the token.
func TestNewTokenAtALaggingFollower(t *testing.T) {
	simulate(t, func(t *testing.T) {
		behind, leader := start(t), start(t)
		old := behind.token("old", access.Reader)
		leader.token("old", access.Reader)
		token := leader.token("new", access.Reader)

		member, replicated, now := &follower{behind.node}, behind.node, time.Now()
		guard := access.New(access.Config{
			Node: member, Bootstrap: access.Bootstrap{Hashes: []access.Hash{access.HashOf(leader.root)}},
			Now: func() time.Time { return now }, Logger: slog.New(slog.DiscardHandler),
			CatchUp: func(context.Context) error {
				member.Member = replicated
				return nil
			},
		})
		if _, err := guard.Holder(t.Context(), old); err != nil {
			t.Fatal(err)
		}
		replicated = leader.node
		if _, err := guard.Holder(t.Context(), token); err != nil {
			t.Errorf("the new token: %v", err)
		}
	})
}
