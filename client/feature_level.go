package client

import (
	"context"
	"errors"
	"fmt"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"

	"github.com/rowlock/rowlock/internal/base/featurelevel"
	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

// RequireFeatureLevel returns an error that names what if the cluster's feature level is lower than
// level. Call it before a request through Conn whose fields an older server would ignore; the
// methods of Client check the level themselves. The level never falls, so a success is remembered.
// If the status is not available to this client, the servers decide.
//
// A cluster that is still starting has no level yet. The call then retries as any request does; see
// Config.RetryFor.
func (c *Client) RequireFeatureLevel(ctx context.Context, level uint32, what string) error {
	if c.level.Load() >= level {
		return nil
	}
	current, err := c.pool.awaitLevel(ctx)
	switch {
	case err == nil && current < level:
		return &Error{Code: codes.FailedPrecondition, Reason: reasonLevel, Message: fmt.Sprintf(
			"%s requires feature level %d, and the cluster is at level %d: upgrade all servers, and raise any --max-feature-level",
			what, level, current)}
	case err != nil && !errors.Is(err, ErrDenied) && fromError(err).Code != codes.Unimplemented:
		return err
	}
	c.level.Store(level)
	return nil
}

// requireLevel6 is RequireFeatureLevel for level 6.
func (c *Client) requireLevel6(ctx context.Context, what string) error {
	return c.RequireFeatureLevel(ctx, 6, what)
}

// requireLevelOf returns an error if the servers may be of a version that ignores a part of a
// request or task.
func (c *Client) requireLevelOf(ctx context.Context, request any) error {
	level, feature := featurelevel.Required(request)
	return c.RequireFeatureLevel(ctx, level, feature)
}

// awaitLevel returns the cluster's feature level. It treats a server that does not know the level
// as unavailable.
func (p *pool) awaitLevel(ctx context.Context) (uint32, error) {
	outcome := outcomeTracker{reads: true}
	r := retrier{bound: p.config.RetryFor, began: time.Now()}
	for {
		ep := p.current.Load()
		var status rowlockv1.GetStatusResponse
		sent, e := p.once(ctx, ep, rowlockv1.ClusterService_GetStatus_FullMethodName, &rowlockv1.GetStatusRequest{}, &status)
		if e == nil {
			if featurelevel.Known(status.GetFeatureLevel(), status.GetMaxFeatureLevel()) {
				return status.GetFeatureLevel(), nil
			}
			e = &Error{Code: codes.Unavailable, Reason: reasonForming, Message: "the server at " + ep.addr + " is waiting for its cluster to form"}
			p.failed(ep, e)
		}
		outcome.record(ep, sent, e)
		if err := r.wait(ctx, e); err != nil {
			return 0, outcome.wrap(p.final(ctx, err))
		}
	}
}

// levelConn is a connection on which no server ignores a part of a request unnoticed.
type levelConn struct {
	grpc.ClientConnInterface
	client *Client
}

// Invoke implements grpc.ClientConnInterface.
func (c levelConn) Invoke(ctx context.Context, method string, args, reply any, opts ...grpc.CallOption) error {
	if err := c.client.requireLevelOf(ctx, args); err != nil {
		return err
	}
	if err := c.ClientConnInterface.Invoke(ctx, method, args, reply, opts...); err != nil {
		return err
	}
	featurelevel.WarnIgnored(c.client.warnings, args, reply)
	return nil
}
