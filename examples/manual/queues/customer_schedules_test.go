package queues

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/examples/manual/internal/fixture"
)

// #region page

type Digest struct {
	Customer int
	To       string
}

func (Digest) Kind() string { return "digest" }

type Form struct{ Cron, Zone, To, ETag string }

type AdminPage struct{ schedules client.Schedules }

func digestOf(customer int) string { return fmt.Sprintf("customer-%d.digest", customer) }

func (p AdminPage) SignUp(ctx context.Context, customer int, to string) error {
	_, err := p.schedules.Put(client.IfMatch(ctx, client.NoETag), digestOf(customer), "0 8 * * mon",
		Digest{Customer: customer, To: to}, client.TaskOptions(client.Queue("mail")))
	return err
}

func (p AdminPage) Show(ctx context.Context, customer int) (Form, error) {
	found, err := p.schedules.Get(ctx, digestOf(customer))
	if err != nil {
		return Form{}, err
	}
	var digest Digest
	err = json.Unmarshal(found.Payload, &digest)
	return Form{Cron: found.Expression, Zone: found.TimeZone, To: digest.To, ETag: found.ETag}, err
}

func (p AdminPage) Save(ctx context.Context, customer int, form Form) (string, error) {
	_, err := p.schedules.Update(client.IfMatch(ctx, form.ETag), digestOf(customer), client.ScheduleChanges{
		Expression: form.Cron,
		Args:       Digest{Customer: customer, To: form.To},
		Options:    []client.ScheduleOption{client.InZone(form.Zone)},
	})
	if errors.Is(err, client.ErrChanged) {
		return "Someone else has changed this schedule. Reload the page.", nil
	}
	if err != nil {
		return "", err
	}
	return "Saved.", nil
}

func (p AdminPage) CloseAccount(ctx context.Context, customer int) error {
	for found, err := range p.schedules.List(ctx, fmt.Sprintf("customer-%d.", customer)) {
		if err != nil {
			return err
		}
		if err := p.schedules.Delete(ctx, found.Name); err != nil {
			return err
		}
	}
	return nil
}

// #endregion

func TestAdminPageLosesNoEdit(t *testing.T) {
	t.Parallel()
	ctx := t.Context()
	page := AdminPage{fixture.Client(t).Schedules()}
	fixture.Check(t, page.SignUp(ctx, 4, "ada@example.com"))
	fixture.Check(t, page.SignUp(ctx, 42, "bob@example.com"))
	opened, err := page.Show(ctx, 42)
	fixture.Check(t, err)

	edited := Form{Cron: "0 9 * * fri", Zone: "Europe/Berlin", To: "eve@example.com", ETag: opened.ETag}
	message, err := page.Save(ctx, 42, edited)
	fixture.Check(t, err)
	fixture.Equal(t, "first edit", message, "Saved.")

	opened.To = "late@example.com"
	message, err = page.Save(ctx, 42, opened)
	fixture.Check(t, err)
	fixture.Equal(t, "the second edit is refused", strings.HasPrefix(message, "Someone else"), true)

	fixture.Check(t, page.CloseAccount(ctx, 4))
	_, err = page.Show(ctx, 4)
	fixture.Equal(t, "the closed account has no schedule", errors.Is(err, client.ErrNotFound), true)

	shown, err := page.Show(ctx, 42)
	fixture.Check(t, err)
	shown.ETag = edited.ETag
	fixture.Equal(t, "stored form", shown, edited)
}
