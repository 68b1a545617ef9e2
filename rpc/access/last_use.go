package access

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"
	"time"
)

// Each member notes in memory when it last saw each token, in a request or on an open stream.
// Storing every use would cost a log entry per request, so a record's LastUsedAt lags behind, and
// LastUses asks the members for the rest.
//
// The leader stores a use as soon as the stored one is lastUseLag old, or if there is none. A use
// that is lost with its member is thus at most that much later than the stored one.

const (
	// lastUseInterval is how often the leader looks for uses to store.
	lastUseInterval = time.Second
	// lastUseLag is the age at which a stored use is replaced.
	lastUseLag = time.Minute
	// maxStoredUses limits the writes per lastUseInterval. Each makes all members index the records.
	maxStoredUses = 5
	// lastUseTimeout is how long LastUses waits for a member.
	lastUseTimeout = 500 * time.Millisecond
)

// Uses has the Unix times at which tokens were last used, by useKey.
type Uses map[string]int64

// useKey identifies a token. Its ID is unique only within its record.
func useKey(record, id string) string { return record + "/" + id }

// Update raises the LastUsedAt of a record's tokens to their last uses.
func (u Uses) Update(record *Record) {
	for i := range record.Tokens {
		token := &record.Tokens[i]
		if used, ok := u[useKey(record.Name, token.ID)]; ok && used > token.LastUsedAt.Unix() {
			token.LastUsedAt = time.Unix(used, 0).UTC()
		}
	}
}

// noteUse updates the time of the last use. It writes at most once a second, because all requests
// with a token share its holder.
func (h *holder) noteUse(now time.Time) {
	if second := now.Unix(); h.used.Load() != second {
		h.used.Store(second)
	}
}

// noteStream notes a use of the token with which a stream was opened.
func (d *directory) noteStream(caller *Principal, now time.Time) {
	if h := d.principals[caller]; h != nil {
		h.noteUse(now)
	}
	for _, source := range caller.holders {
		if h := d.principals[source.Principal]; h != nil {
			h.noteUse(now)
		}
	}
}

// OwnUses returns the uses that this member has seen, and that are later than the stored ones.
func (g *Guard) OwnUses() Uses {
	uses := Uses{}
	for _, h := range g.current().holders {
		if used := h.used.Load(); h.TokenID != "" && used > max(h.recordedUse, 0) {
			uses[useKey(h.record, h.TokenID)] = used
		}
	}
	return uses
}

// LastUses combines the OwnUses of all members that respond.
func (g *Guard) LastUses(ctx context.Context) Uses {
	ctx, cancel := context.WithTimeout(ctx, lastUseTimeout)
	defer cancel()

	peers := g.cfg.Peers()
	theirs := make([]Uses, len(peers))
	var asking sync.WaitGroup
	for i, address := range peers {
		asking.Go(func() {
			theirs[i], _ = g.cfg.ReadUses(ctx, address) // without a member, the others' uses are still the best answer
		})
	}
	asking.Wait()

	uses := g.OwnUses()
	for _, other := range theirs {
		for key, used := range other {
			uses[key] = max(uses[key], used)
		}
	}
	return uses
}

// keepLastUses stores uses while this member is the leader, until ctx is done.
func (g *Guard) keepLastUses(ctx context.Context) {
	tick := time.NewTicker(lastUseInterval)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		if g.cfg.Node.Serving() {
			g.storeLastUses(ctx)
		}
	}
}

// storeLastUses writes the uses that are due to their records. First uses come first, and then those
// whose stored use is the oldest.
func (g *Guard) storeLastUses(ctx context.Context) {
	uses := g.LastUses(ctx)
	outdated := g.cfg.Now().Add(-lastUseLag).Unix()

	var due []*holder
	for _, h := range g.current().holders {
		used, ok := uses[useKey(h.record, h.TokenID)]
		if ok && used > h.recordedUse && h.recordedUse <= outdated {
			due = append(due, h)
		}
	}
	slices.SortFunc(due, func(a, b *holder) int {
		return cmp.Or(cmp.Compare(a.recordedUse, b.recordedUse), cmp.Compare(a.record, b.record))
	})

	for _, h := range due[:min(len(due), maxStoredUses)] {
		err := Change(ctx, g.cfg.Node, h.record, func(record *Record) error {
			uses.Update(record)
			return nil
		})
		if err != nil && !errors.Is(err, ErrNone) && ctx.Err() == nil {
			g.cfg.Logger.Debug("cannot record the last use of a token", "name", h.record, "error", err)
		}
	}
}
