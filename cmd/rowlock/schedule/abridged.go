package schedule

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/cmd/rowlock/cli"
	"github.com/rowlock/rowlock/internal/clusterfile"
	"github.com/rowlock/rowlock/internal/fanout"
	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

// The API omits payloads when it lists schedules. A file can be such a response, and storing its
// schedules as they are would erase their payloads. This file copies them from the stored schedules.

// completeAbridged gives each abridged entry its stored payloads. It returns a warning for each entry,
// which may be empty.
func completeAbridged(ctx context.Context, c *cli.Connection, entries []clusterfile.Schedule) ([]string, error) {
	warnings := make([]string, len(entries))
	return warnings, fanout.Each(ctx, len(entries), func(ctx context.Context, i int) error {
		entry := entries[i]
		if !entry.Abridged {
			return nil
		}
		resp, err := c.ScheduleAPI.GetSchedule(client.AsStored(ctx), &rowlockv1.GetScheduleRequest{Name: entry.GetName()})
		if err == nil || errors.Is(err, client.ErrNotFound) {
			warnings[i], err = keepPayloads(entry, resp.GetSchedule())
		}
		if err != nil {
			return fmt.Errorf("schedule %s: %w", entry.GetName(), err)
		}
		return nil
	})
}

// keepPayloads copies the payloads of the stored schedule, which is nil if there is none, to an entry.
// It fails if it cannot.
func keepPayloads(entry clusterfile.Schedule, stored *rowlockv1.Schedule) (warning string, err error) {
	to := clusterfile.Templates(entry)
	from := clusterfile.Templates(stored)

	// Unless the entry certainly came from a list, a new schedule may really have no payload, so it
	// only gets a warning.
	if stored == nil && !entry.Listed {
		return "it has no payload; if it comes from the API's list, which omits payloads, use 'rowlock schedule export'", nil
	}

	// Payloads are copied by position, so both schedules must have the same tasks.
	sameTask := func(a, b *rowlockv1.NewTask) bool {
		return a.GetKind() == b.GetKind() && a.GetRef() == b.GetRef()
	}
	hasPayloads := slices.ContainsFunc(from, clusterfile.HasPayload)
	tasksDiffer := hasPayloads && !slices.EqualFunc(to, from, sameTask)
	if stored == nil || stored.GetRedacted() || tasksDiffer {
		return "", cli.Usagef(
			"the API's list omits payloads, and no stored schedule has them: use 'rowlock schedule export'")
	}

	entry.Etag = stored.GetEtag()
	if !hasPayloads {
		return "", nil
	}
	for i := range to {
		to[i].Payload = from[i].GetPayload()
	}
	return "the API's list omits payloads, so the stored ones are kept", nil
}
