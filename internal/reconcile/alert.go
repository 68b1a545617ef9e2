package reconcile

import (
	"context"
	"slices"

	"google.golang.org/grpc/codes"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/internal/clusterfile"
	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

// alerts implements resource. The servers never return an alert's URL, so its digest stands for it in
// the values of an object.
type alerts struct{ api rowlockv1.AlertServiceClient }

func alertObject(alert *rowlockv1.Alert) *object {
	stored := &object{name: alert.GetName(), etag: alert.GetEtag(), declared: alert.GetDeclared()}
	if alert == nil {
		return stored
	}

	definition := &rowlockv1.PutAlertRequest{
		Queues:        alert.GetQueues(),
		Schedules:     alert.GetSchedules(),
		FailureRate:   alert.FailureRate,
		AgeSeconds:    alert.AgeSeconds,
		DeadLetters:   alert.DeadLetters,
		QueueWarnings: alert.GetQueueWarnings(),
		Url:           alert.GetUrlDigest(),
	}
	if alert.GetFormat() != "json" {
		definition.Format = alert.GetFormat()
	}
	if !alert.GetOmitOutput() {
		definition.OmitOutput = new(false)
	}
	stored.values = valuesOf(definition)
	return stored
}

func (a alerts) all(ctx context.Context) ([]*rowlockv1.Alert, error) {
	return allPages(func(cursor string) ([]*rowlockv1.Alert, string, error) {
		page, err := a.api.ListAlerts(ctx, &rowlockv1.ListAlertsRequest{Limit: pageSize, Cursor: cursor})
		return page.GetAlerts(), page.GetNextCursor(), err
	})
}

func (a alerts) list(ctx context.Context, owner string) ([]*object, error) {
	all, err := a.all(ctx)
	return ownedBy(owner, all, alertObject), err
}

func (a alerts) get(ctx context.Context, name string) (*object, error) {
	all, err := a.all(ctx)
	if err != nil {
		return nil, err
	}
	i := slices.IndexFunc(all, func(alert *rowlockv1.Alert) bool { return alert.GetName() == name })
	if i < 0 {
		return nil, client.ErrNotFound
	}
	return alertObject(all[i]), nil
}

func (alerts) valuesOf(entry *clusterfile.Entry, _ *object) values { return valuesOf(entry.Definition) }

func (a alerts) put(ctx context.Context, w write) (*object, error) {
	req, _ := w.values.decode(clusterfile.KindAlert).(*rowlockv1.PutAlertRequest)
	req.Name = w.entry.Name
	req.Etag = w.etag
	req.Declared = w.declared
	req.DryRun = w.dryRun

	// The URL is either the stored one, which a request without a URL keeps, or the file's.
	written, _ := w.entry.Definition.(*rowlockv1.PutAlertRequest)
	req.Url = ""
	if w.values[fieldURL] != w.stored.values[fieldURL] {
		req.Url = written.GetUrl()
	}
	if w.stored.missing && req.GetUrl() == "" {
		return nil, &client.Error{Code: codes.InvalidArgument, Message: "a new alert requires url_env, the environment variable with its URL"}
	}

	resp, err := a.api.PutAlert(ctx, req)
	return alertObject(resp.GetAlert()), err
}

func (a alerts) prune(ctx context.Context, stored *object) error {
	_, err := a.api.DeleteAlert(ctx, &rowlockv1.DeleteAlertRequest{Name: stored.name, Etag: stored.etag})
	return err
}
