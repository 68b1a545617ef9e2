package client

import (
	"context"
	"iter"
	"time"

	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

// Quota limits all queues that match a pattern, together.
type Quota struct {
	Pattern string      `json:"pattern"`
	Limits  QuotaLimits `json:"limits"`
	Use     QuotaUse    `json:"use"`
	// ETag changes with Limits and ManagedBy; see IfMatch.
	ETag string `json:"etag,omitempty"`
	// ManagedBy is the owner of the cluster file that declares the quota, or another tool that
	// maintains it.
	ManagedBy string    `json:"managed_by,omitempty"`
	ChangedAt time.Time `json:"changed_at,omitzero"`
}

// QuotaLimits are the limits of a quota. Zero is unlimited. Work beyond a limit is refused with
// ErrQuotaExceeded.
type QuotaLimits struct {
	// MemoryBytes limits the server memory for tasks, journals, dead letters and other live records.
	MemoryBytes uint64 `json:"memory_bytes,omitzero"`
	// PayloadBytes limits the payloads and step results of live tasks, including dead letters.
	PayloadBytes uint64 `json:"payload_bytes,omitzero"`
	// HistoryBytes limits finished tasks. The oldest are removed at the limit, and nothing is
	// refused.
	HistoryBytes uint64 `json:"history_bytes,omitzero"`
	Queues       uint64 `json:"queues,omitzero"`
	Schedules    uint64 `json:"schedules,omitzero"`
	// Rate limits new tasks. The client waits and retries a request that exceeds it.
	Rate RateLimit `json:"rate,omitzero"`
}

// QuotaUse is what the queues of a quota use; see QuotaLimits.
type QuotaUse struct {
	MemoryBytes  uint64 `json:"memory_bytes"`
	PayloadBytes uint64 `json:"payload_bytes"`
	HistoryBytes uint64 `json:"history_bytes"`
	Queues       uint64 `json:"queues"`
	Schedules    uint64 `json:"schedules"`
}

// Quotas inspects and configures quotas. Changes require the admin role on all queues.
type Quotas struct{ service rowlockv1.QuotaServiceClient }

// Quotas returns the quota API.
func (c *Client) Quotas() Quotas { return Quotas{rowlockv1.NewQuotaServiceClient(c.Conn())} }

// Set changes the limits listed in fields, by their API names such as memory_bytes or rate. Without
// fields, it changes all non-zero limits. It creates the quota if necessary.
func (q Quotas) Set(ctx context.Context, pattern string, l QuotaLimits, fields ...string) (*Quota, error) {
	etag, err := etagOf(ctx)
	if err != nil {
		return nil, err
	}
	resp, err := q.service.SetQuota(ctx, &rowlockv1.SetQuotaRequest{
		Pattern: pattern,
		Limits:  convert[rowlockv1.QuotaLimits](&l),
		Fields:  fields,
		Etag:    etag,
	})
	return one[Quota](resp.GetQuota(), err)
}

// Get returns a quota, or ErrNotFound.
func (q Quotas) Get(ctx context.Context, pattern string) (*Quota, error) {
	resp, err := q.service.GetQuota(ctx, &rowlockv1.GetQuotaRequest{Pattern: pattern})
	return one[Quota](resp.GetQuota(), err)
}

// List iterates over the quotas that concern the caller's queues, ordered by pattern. It stops
// after the first error.
func (q Quotas) List(ctx context.Context) iter.Seq2[*Quota, error] {
	return pages("", func(cursor string) ([]*Quota, string, error) {
		resp, err := q.service.ListQuotas(ctx, &rowlockv1.ListQuotasRequest{Cursor: cursor})
		return onePage[Quota](resp.GetQuotas(), resp.GetNextCursor(), err)
	})
}

// Delete removes a quota, or returns ErrNotFound.
func (q Quotas) Delete(ctx context.Context, pattern string) error {
	etag, err := etagOf(ctx)
	if err != nil {
		return err
	}
	_, err = q.service.DeleteQuota(ctx, &rowlockv1.DeleteQuotaRequest{Pattern: pattern, Etag: etag, RequestId: requestID(ctx)})
	return err
}
