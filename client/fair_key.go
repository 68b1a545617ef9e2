package client

import (
	"cmp"
	"context"

	"google.golang.org/grpc/codes"

	"github.com/rowlock/rowlock/internal/base/protocol"
	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

// KeyLimits are the limits of one fair key. They replace the queue's KeyMaxRunning and KeyRate,
// whether they are higher or lower. If a limit is zero, the queue's applies.
type KeyLimits struct {
	FairKey    string
	MaxRunning int
	Rate       RateLimit
}

// SetKeyLimits replaces both limits of up to 1,000 fair keys atomically, and leaves other keys
// unchanged. To clear a key's limits, set only its FairKey. It creates the queue if necessary, and
// requires feature level 9.
func (q Queues) SetKeyLimits(ctx context.Context, queue string, keys ...KeyLimits) error {
	req := &rowlockv1.SetKeyLimitsRequest{Name: queue, RequestId: requestID(ctx)}
	for _, key := range keys {
		if key.MaxRunning < 0 { // the conversion would make it the largest limit
			return refuse("MaxRunning of the fair key %q must not be negative", key.FairKey)
		}
		req.Keys = append(req.Keys, &rowlockv1.KeyLimits{
			FairKey:    key.FairKey,
			MaxRunning: new(bounded(key.MaxRunning)),
			Rate:       convert[rowlockv1.Rate](&key.Rate),
		})
	}

	err := q.client.RequireFeatureLevel(ctx, protocol.LevelHolds, "a limit for one fair key")
	if err != nil {
		return err
	}
	_, err = q.service.SetKeyLimits(ctx, req)
	return err
}

// KeyQuery selects fair keys. By default, it selects those that have pending or running tasks, a
// hold, their own limits or an open circuit breaker, and orders them by their pending tasks, most
// first.
type KeyQuery struct {
	// Only is held, limited or breaker, to select the keys that have a hold, their own limits or an
	// open breaker, ordered by name.
	Only string

	// FairKey selects exactly this key, even if it is not in use.
	FairKey string

	// PageSize is 1 to 1,000. The default is 100.
	PageSize int `api:"limit"`

	// Cursor resumes after an earlier page.
	Cursor string

	// Stale reads the local state of the member that responds, which may lag behind the leader.
	Stale bool
}

// KeyPage is a page of a queue's fair keys.
type KeyPage struct {
	Keys []KeyInfo `json:"keys"`

	// Holds has, on the first page, the hold on the whole queue and the holds on kinds.
	Holds []Hold `json:"holds,omitempty"`

	// NextCursor is empty on the last page.
	NextCursor string `json:"next_cursor,omitempty"`

	// Approximate reports that a key was skipped. That key has fewer than twice as many pending tasks
	// as the last one listed.
	Approximate bool `json:"approximate,omitempty"`

	// Breakers has, on the first page, the open circuit breakers of up to 1,000 kinds.
	Breakers []Breaker `json:"breakers,omitempty"`
}

// KeyInfo is a fair key of a queue.
type KeyInfo struct {
	Key string `json:"key"` // empty for the tasks without a key
	// Pending includes held tasks, but not scheduled or blocked ones.
	Pending uint64 `json:"pending"`
	Running uint64 `json:"running"`
	// MaxRunning and Rate are the key's own limits; see KeyLimits.
	MaxRunning int       `json:"max_running,omitzero"`
	Rate       RateLimit `json:"rate,omitzero"`
	Hold       *Hold     `json:"hold,omitempty"`
	Breaker    *Breaker  `json:"breaker,omitempty"` // nil unless it is open
}

// Keys returns a page of a queue's fair keys with their limits and holds, or ErrNotFound.
func (q Queues) Keys(ctx context.Context, queue string, query KeyQuery) (*KeyPage, error) {
	req := convert[rowlockv1.ListKeysRequest](&query)
	req.Name = queue
	resp, err := q.service.ListKeys(ctx, req)
	if err != nil && fromError(err).Code == codes.Unimplemented {
		// An older server lacks the method. The error about the feature level says what to do.
		levelErr := q.client.RequireFeatureLevel(ctx, protocol.LevelHolds, "a list of fair keys")
		err = cmp.Or(levelErr, err)
	}
	return one[KeyPage](resp, err)
}
