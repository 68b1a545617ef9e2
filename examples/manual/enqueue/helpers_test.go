package enqueue

import (
	"errors"
	"testing"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/examples/manual/internal/fixture"
)

func stored(t *testing.T, c *client.Client, id string) *client.TaskInfo {
	t.Helper()
	info, err := c.Get(t.Context(), id)
	fixture.Check(t, err)
	return info
}

func wantError(t *testing.T, got, want error) {
	t.Helper()
	if !errors.Is(got, want) {
		t.Errorf("got the error %v, want %v", got, want)
	}
}
