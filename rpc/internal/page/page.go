// Package page reads the API's lists one page at a time. It validates a request's limit, and encodes
// the cursors with which clients continue.
package page

import (
	"cmp"
	"context"

	"github.com/rowlock/rowlock/raftfsm"
	"github.com/rowlock/rowlock/rpc/fault"
	"github.com/rowlock/rowlock/rpc/internal/permit"
	"github.com/rowlock/rowlock/rpc/message"
	"github.com/rowlock/rowlock/rpc/node"
)

// Request is a request for a page of a list.
type Request interface {
	GetLimit() uint32
	GetCursor() string
}

// Limit validates the limit of a list request, and applies the default.
func Limit(limit uint32) (int, error) {
	if limit > message.MaxPage {
		return 0, fault.Invalid("limit must be 1 to %d, not %d", message.MaxPage, limit)
	}
	if limit == 0 {
		return message.DefaultPage, nil
	}
	return int(limit), nil
}

// Read reads one page of a list that is sorted by key, and returns the cursor of the next page.
// The read function adds up to limit items after the cursor to the response, advances the cursor,
// and reports whether more items may follow.
func Read(
	ctx context.Context, n node.Reader, req Request, kind byte, query uint32, stale bool,
	read func(v *raftfsm.View, at *Cursor, limit int) (more bool, err error),
) (next string, err error) {
	limit, err := Limit(req.GetLimit())
	if err != nil {
		return "", err
	}
	at, err := Parse(req.GetCursor(), kind, query)
	if err != nil {
		return "", err
	}
	err = n.Read(ctx, stale, func(v *raftfsm.View) error {
		more, err := read(v, &at, limit)
		if more {
			next = at.String()
		}
		return err
	})
	return next, err
}

// Filtered reads one page of a list, omitting the items that the caller may not see. It keeps
// reading until the page is full. The cursor is the key of a visible item, so that it does not
// reveal another team's names.
type Filtered[T any] struct {
	Kind  byte
	Query uint32
	Stale bool
	Step  int // how many items to fetch at once; 0 fetches a page

	Fetch   func(v *raftfsm.View, after Cursor, limit int) []T
	Advance func(at *Cursor, item *T)
	Visible func(v *raftfsm.View, item *T) (bool, error)
	Add     func(item *T) (fits bool)
}

// Read fills the page and returns the cursor of the next one. It releases the state's lock between
// fetches.
func (p Filtered[T]) Read(ctx context.Context, n node.Reader, req Request) (next string, err error) {
	left, err := Limit(req.GetLimit())
	if err != nil {
		return "", err
	}
	at, err := Parse(req.GetCursor(), p.Kind, p.Query)
	if err != nil {
		return "", err
	}
	step := left
	last := at
	if permit.From(ctx).Scope() != nil {
		step = max(step, message.DefaultPage)
	}
	step = cmp.Or(p.Step, step)
	for stale, more := p.Stale, true; more && next == "" && err == nil; stale = true {
		err = n.Read(ctx, stale, func(v *raftfsm.View) error {
			items := p.Fetch(v, at, step)
			more = len(items) == step
			for i := 0; i < len(items) && left > 0; i++ {
				p.Advance(&at, &items[i])
				switch visible, err := p.Visible(v, &items[i]); {
				case err != nil:
					return err
				case !visible:
				case p.Add(&items[i]):
					last = at
					left--
				default:
					left = 0
				}
			}
			if left == 0 {
				next = last.String()
			}
			return ctx.Err()
		})
	}
	return next, err
}
