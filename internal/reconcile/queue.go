package reconcile

import (
	"context"
	"crypto/rand"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/internal/clusterfile"
	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

// queues implements resource.
type queues struct{ api rowlockv1.QueueServiceClient }

func queueObject(queue *rowlockv1.Queue) *object {
	stored := &object{
		name:     queue.GetName(),
		values:   valuesOf(queue.GetSettings()),
		etag:     queue.GetEtag(),
		declared: queue.GetDeclared(),
		missing:  queue.GetEtag() == client.NoETag,
	}
	report := func(control string, isOn bool) {
		if isOn {
			stored.controls = append(stored.controls, Difference{Field: control, Verdict: Unstated, Cluster: "true"})
		}
	}
	report("paused", queue.GetPaused())
	report("draining", queue.GetDraining())
	report("holds", queue != nil && queue.Held != nil)
	return stored
}

func (q queues) all(ctx context.Context) ([]*rowlockv1.Queue, error) {
	return allPages(func(cursor string) ([]*rowlockv1.Queue, string, error) {
		page, err := q.api.ListQueues(ctx, &rowlockv1.ListQueuesRequest{Limit: pageSize, Cursor: cursor})
		return page.GetQueues(), page.GetNextCursor(), err
	})
}

func (q queues) list(ctx context.Context, owner string) ([]*object, error) {
	all, err := q.all(ctx)
	return ownedBy(owner, all, queueObject), err
}

func (q queues) get(ctx context.Context, name string) (*object, error) {
	resp, err := q.api.GetQueue(ctx, &rowlockv1.GetQueueRequest{Name: name})
	return queueObject(resp.GetQueue()), err
}

func (queues) valuesOf(entry *clusterfile.Entry, _ *object) values { return valuesOf(entry.Definition) }

func (q queues) put(ctx context.Context, w write) (*object, error) {
	settings, _ := w.values.only(w.changed...).decode(clusterfile.KindQueue).(*rowlockv1.QueueSettings)
	resp, err := q.api.SetQueue(ctx, &rowlockv1.SetQueueRequest{
		Name:      w.entry.Name,
		Settings:  settings,
		Fields:    w.changed,
		Etag:      w.etag,
		Declared:  w.declared,
		DryRun:    w.dryRun,
		RequestId: rand.Text(),
	})
	return queueObject(resp.GetQueue()), err
}

// prune removes only the declaration. The queue may have tasks, and its settings protect them.
func (q queues) prune(ctx context.Context, stored *object) error {
	_, err := q.api.SetQueue(ctx, &rowlockv1.SetQueueRequest{
		Name:      stored.name,
		Etag:      stored.etag,
		Declared:  &rowlockv1.Declaration{},
		RequestId: rand.Text(),
	})
	return err
}
