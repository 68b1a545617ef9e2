package reconcile

import (
	"context"
	"crypto/rand"

	"github.com/rowlock/rowlock/internal/clusterfile"
	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

// quotas implements resource. A quota's name is its pattern.
type quotas struct{ api rowlockv1.QuotaServiceClient }

func quotaObject(quota *rowlockv1.Quota) *object {
	return &object{
		name:     quota.GetPattern(),
		values:   valuesOf(quota.GetLimits()),
		etag:     quota.GetEtag(),
		declared: quota.GetDeclared(),
	}
}

func (q quotas) all(ctx context.Context) ([]*rowlockv1.Quota, error) {
	return allPages(func(cursor string) ([]*rowlockv1.Quota, string, error) {
		page, err := q.api.ListQuotas(ctx, &rowlockv1.ListQuotasRequest{Limit: pageSize, Cursor: cursor})
		return page.GetQuotas(), page.GetNextCursor(), err
	})
}

func (q quotas) list(ctx context.Context, owner string) ([]*object, error) {
	all, err := q.all(ctx)
	return ownedBy(owner, all, quotaObject), err
}

func (q quotas) get(ctx context.Context, pattern string) (*object, error) {
	resp, err := q.api.GetQuota(ctx, &rowlockv1.GetQuotaRequest{Pattern: pattern})
	return quotaObject(resp.GetQuota()), err
}

func (quotas) valuesOf(entry *clusterfile.Entry, _ *object) values { return valuesOf(entry.Definition) }

func (q quotas) put(ctx context.Context, w write) (*object, error) {
	limits, _ := w.values.only(w.changed...).decode(clusterfile.KindQuota).(*rowlockv1.QuotaLimits)
	resp, err := q.api.SetQuota(ctx, &rowlockv1.SetQuotaRequest{
		Pattern:  w.entry.Name,
		Limits:   limits,
		Fields:   w.changed,
		Etag:     w.etag,
		Declared: w.declared,
		DryRun:   w.dryRun,
	})
	return quotaObject(resp.GetQuota()), err
}

func (q quotas) prune(ctx context.Context, stored *object) error {
	_, err := q.api.DeleteQuota(ctx, &rowlockv1.DeleteQuotaRequest{
		Pattern:   stored.name,
		Etag:      stored.etag,
		RequestId: rand.Text(),
	})
	return err
}
