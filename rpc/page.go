package rpc

import (
	"cmp"
	"context"
	"encoding/base64"
	"encoding/binary"
	"hash/fnv"

	"github.com/rowlock/rowlock/raftfsm"
	"github.com/rowlock/rowlock/rpc/fault"
	"github.com/rowlock/rowlock/rpc/internal/permit"
	"github.com/rowlock/rowlock/rpc/message"
	"github.com/rowlock/rowlock/rpc/node"
	"github.com/rowlock/rowlock/task"
)

// cursor is a position in a list. Clients see it as an opaque string.
type cursor struct {
	kind  byte   // the kind of list
	query uint32 // hash of the query; a cursor is valid only for the same query
	a, b  uint64 // the last ID in a; for finished tasks, the queue number in a and the next sequence in b
	name  string // the last name, for lists that are sorted by name; for finished tasks, page.members
}

// The kinds of lists.
const (
	listLive byte = iota + 1
	listFinished
	listQueues
	listSchedules
	listScheduleHistory
	listWorkflows
	listBatches
	listOperations byte = 40
	listTokens     byte = 42
	listAlerts     byte = 44
	listQuotas     byte = 50
	listKeys       byte = 51 // a and name are the pending tasks and the name of the next key
	listLiveNewest byte = 43 // live tasks; a is the last ID
	listNewest     byte = 41 // finished tasks; a, b and name are the last task's finish time, queue number and sequence
)

// cursorHead is the encoded length of a cursor without its name.
const cursorHead = 1 + 4 + 8 + 8

func (c cursor) String() string {
	b := make([]byte, cursorHead, cursorHead+len(c.name))
	b[0] = c.kind
	binary.BigEndian.PutUint32(b[1:], c.query)
	binary.BigEndian.PutUint64(b[5:], c.a)
	binary.BigEndian.PutUint64(b[13:], c.b)
	return base64.RawURLEncoding.EncodeToString(append(b, c.name...))
}

// parseCursor decodes a cursor, which must be for the given kind of list and query. An empty string
// is the start of the list.
func parseCursor(s string, kind byte, query uint32) (cursor, error) {
	c := cursor{kind: kind, query: query}
	if s == "" {
		return c, nil
	}
	bad := fault.Invalid("cursor is not the next_cursor of this list")
	if len(s) > 256 {
		return c, bad
	}
	b, err := base64.RawURLEncoding.DecodeString(s)
	if err != nil || len(b) < cursorHead || b[0] != kind || binary.BigEndian.Uint32(b[1:]) != query {
		return c, bad
	}
	c.a = binary.BigEndian.Uint64(b[5:])
	c.b = binary.BigEndian.Uint64(b[13:])
	c.name = string(b[cursorHead:])
	return c, nil
}

// queryHash returns a hash of a list request's parameters.
func queryHash(states []task.State, words ...string) uint32 {
	h := fnv.New32a()
	for _, s := range states {
		h.Write([]byte{byte(s)})
	}
	for _, w := range words {
		h.Write([]byte{0})
		h.Write([]byte(w))
	}
	return h.Sum32()
}

// pageLimit validates the limit of a list request, and applies the default.
func pageLimit(limit uint32) (int, error) {
	if limit > message.MaxPage {
		return 0, fault.Invalid("limit must be 1 to %d, not %d", message.MaxPage, limit)
	}
	if limit == 0 {
		return message.DefaultPage, nil
	}
	return int(limit), nil
}

// readPage reads one page of a list that is sorted by key, and returns the cursor of the next page.
// The read function adds up to limit items after the cursor to the response, advances the cursor,
// and reports whether more items may follow.
func readPage(
	ctx context.Context, n node.Reader, req interface {
		GetLimit() uint32
		GetCursor() string
	}, kind byte, query uint32, stale bool, read func(v *raftfsm.View, at *cursor, limit int) (more bool, err error),
) (next string, err error) {
	limit, err := pageLimit(req.GetLimit())
	if err != nil {
		return "", err
	}
	at, err := parseCursor(req.GetCursor(), kind, query)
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

// visiblePage reads one page of a list, omitting the items that the caller may not see. It keeps
// reading until the page is full. The cursor is the key of a visible item, so that it does not
// reveal another team's names.
type visiblePage[T any] struct {
	kind  byte
	query uint32
	stale bool
	step  int // how many items to fetch at once; 0 fetches a page

	fetch   func(v *raftfsm.View, after cursor, limit int) []T
	advance func(at *cursor, item *T)
	visible func(v *raftfsm.View, item *T) (bool, error)
	add     func(item *T) (fits bool)
}

// pageRequest is a request for a page of a list.
type pageRequest interface {
	GetLimit() uint32
	GetCursor() string
}

// read fills the page and returns the cursor of the next one. It releases the state's lock between
// fetches.
func (p visiblePage[T]) read(ctx context.Context, n node.Reader, req pageRequest) (next string, err error) {
	left, err := pageLimit(req.GetLimit())
	if err != nil {
		return "", err
	}
	at, err := parseCursor(req.GetCursor(), p.kind, p.query)
	if err != nil {
		return "", err
	}
	step := left
	last := at
	if permit.From(ctx).Scope() != nil {
		step = max(step, message.DefaultPage)
	}
	step = cmp.Or(p.step, step)
	for stale, more := p.stale, true; more && next == "" && err == nil; stale = true {
		err = n.Read(ctx, stale, func(v *raftfsm.View) error {
			items := p.fetch(v, at, step)
			more = len(items) == step
			for i := 0; i < len(items) && left > 0; i++ {
				p.advance(&at, &items[i])
				switch visible, err := p.visible(v, &items[i]); {
				case err != nil:
					return err
				case !visible:
				case p.add(&items[i]):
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
