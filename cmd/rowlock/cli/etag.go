package cli

import (
	"context"
	"errors"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/internal/base/protocol"
)

// ETagOfMissing returns the condition for a write to an object that was found missing. It is empty
// if the cluster has no conditional writes yet.
func (c *Connection) ETagOfMissing(ctx context.Context) (string, error) {
	err := c.RequireFeatureLevel(ctx, protocol.LevelETags, "a conditional write")
	if errors.Is(err, client.ErrState) {
		return "", nil
	}
	return client.NoETag, err
}
