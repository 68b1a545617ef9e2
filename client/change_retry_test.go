package client_test

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/rowlock/rowlock/client"
)

func TestOptionsOverrideTheRetryGuard(t *testing.T) {
	c := connect()
	defer c.Close()
	ctx := t.Context()
	parent, err := c.Enqueue(ctx, client.Raw("build", nil), client.Queue("guard"), client.Delay(time.Hour))
	if err != nil {
		t.Fatal(err)
	}

	for name, retry := range map[string]func(string, ...client.RetryOption) error{
		"RetryWith": func(id string, options ...client.RetryOption) error {
			_, err := c.RetryWith(ctx, []string{id}, options...)
			return err
		},
		"CorrectWith": func(id string, options ...client.RetryOption) error {
			_, err := c.CorrectWith(ctx, []client.Correction{{ID: id, Priority: new(9)}}, options...)
			return err
		},
	} {
		child, err := c.Enqueue(ctx, client.Raw("publish", nil), client.Queue("guard"), client.DependsOn(parent.ID))
		if err != nil {
			t.Fatal(err)
		}
		if _, err := c.Cancel(ctx, child.ID); err != nil {
			t.Fatal(err)
		}

		anyway := client.KeepDependencies(false)
		if err := retry(child.ID); err == nil || !strings.Contains(err.Error(), "keep_dependencies=false") {
			t.Errorf("%s without options: got %v", name, err)
		}
		if err := retry(child.ID, anyway, client.UnfinishedOnly(true)); !errors.Is(err, client.ErrState) {
			t.Errorf("%s of only unfinished tasks: got %v", name, err)
		}
		if err := retry(child.ID, anyway); err != nil {
			t.Errorf("%s with the override: %v", name, err)
		}
	}
}
