package access

import (
	"context"
	"encoding/json"
	"errors"
	"slices"
	"time"

	"github.com/rowlock/rowlock/raftfsm"
	"github.com/rowlock/rowlock/rpc/node"
	"github.com/rowlock/rowlock/task"
)

// Record holds the grants and tokens of one name. It is stored as a JSON document in task.SpaceToken.
type Record struct {
	Name        string    `json:"name"`
	Description string    `json:"description,omitempty"`
	Grants      []Grant   `json:"grants"`
	Rate        float64   `json:"rate,omitempty"` // requests per second at each member; 0 means no limit
	Tokens      []Secret  `json:"tokens"`
	Subject     string    `json:"subject,omitempty"` // OIDC subject that has the grants
	CreatedAt   time.Time `json:"created_at"`
	CreatedBy   string    `json:"created_by,omitempty"`
	CreatedVia  string    `json:"created_via,omitempty"` // see Principal.AdminGroups
	Epoch       string    `json:"epoch,omitempty"`       // see NewEpoch

	Group     string    `json:"group,omitempty"`     // OIDC group whose members have the grants
	ExpiresAt time.Time `json:"expires_at,omitzero"` // expiry of the whole record; zero means never

	revision uint64 // the document's revision when it was read
}

// Secret describes one token of a record. A record has several during a rotation.
type Secret struct {
	ID         string    `json:"id"`
	Hash       Hash      `json:"hash"`
	CreatedAt  time.Time `json:"created_at"`
	ExpiresAt  time.Time `json:"expires_at,omitzero"`   // zero means never
	LastUsedAt time.Time `json:"last_used_at,omitzero"` // lags behind; see last_use.go

	CreatedBy  string `json:"created_by,omitempty"`  // who created or rotated the record to get this token; empty up to 0.6.0
	CreatedVia string `json:"created_via,omitempty"` // see Principal.AdminGroups

	Life time.Duration `json:"life,omitempty"` // the requested lifetime; 0 means unlimited

	Session bool `json:"session,omitempty"` // created by SignIn
	// User and Parts are set on a session that uses group grants: the caller's name, and the number
	// of records that contain the session.
	User  string `json:"user,omitempty"`
	Parts int    `json:"parts,omitempty"`
}

// MarshalText encodes a hash in the format of String.
func (h Hash) MarshalText() ([]byte, error) { return []byte(h.String()), nil }

// UnmarshalText is the reverse of MarshalText.
func (h *Hash) UnmarshalText(text []byte) error {
	parsed, err := ParseHash(string(text))
	*h = parsed
	return err
}

// Live sets the token's lifetime and expiry. A lifetime of 0 means that it never expires.
func (s *Secret) Live(life time.Duration) {
	s.Life = life
	s.ExpiresAt = time.Time{}
	if life > 0 {
		s.ExpiresAt = s.CreatedAt.Add(life)
	}
}

// expired reports whether the token has expired.
func (s *Secret) expired(now time.Time) bool {
	return !s.ExpiresAt.IsZero() && !now.Before(s.ExpiresAt)
}

// Parse decodes a record from its document.
func Parse(d task.Document) (Record, error) {
	r := Record{}
	err := json.Unmarshal(d.Body, &r)
	r.Name = d.Name
	return r, err
}

// Body encodes the record as a document body.
func (r *Record) Body() ([]byte, error) { return json.Marshal(r) }

// Prune removes expired tokens.
func (r *Record) Prune(now time.Time) {
	r.Tokens = slices.DeleteFunc(r.Tokens, func(s Secret) bool { return s.expired(now) })
}

// Has reports whether the record has a token with the given hash.
func (r *Record) Has(hash string) bool {
	return slices.ContainsFunc(r.Tokens, func(s Secret) bool { return s.Hash.String() == hash })
}

// Drop removes the token with the given ID, and reports whether it existed.
func (r *Record) Drop(id string) bool {
	before := len(r.Tokens)
	r.Tokens = slices.DeleteFunc(r.Tokens, func(s Secret) bool { return s.ID == id })
	return len(r.Tokens) < before
}

// Rotate adds a token. The existing tokens and sessions expire after the overlap at the latest, and
// expired ones are removed. If keepLifetime is set, the new token gets the lifetime of the previous
// one.
func (r *Record) Rotate(next Secret, overlap time.Duration, keepLifetime bool) {
	for i := range r.Tokens {
		s := &r.Tokens[i]
		if keepLifetime && !s.Session {
			next.Live(s.Life)
		}
		s.ExpiresAt = earlier(s.ExpiresAt, next.CreatedAt.Add(overlap))
	}
	if overlap == 0 {
		r.NewEpoch()
	}
	r.Prune(next.CreatedAt) // after the overlap is applied, so that an overlap of zero does not depend on the members' clocks
	next.ExpiresAt = earlier(next.ExpiresAt, r.ExpiresAt)
	r.Tokens = append(r.Tokens, next)
}

// earlier returns the earlier of two expiry times, where zero means never.
func earlier(a, b time.Time) time.Time {
	if a.IsZero() || (!b.IsZero() && b.Before(a)) {
		return b
	}
	return a
}

// Satisfies reports whether r already provides exactly what creating want would, as it does when a
// request is retried.
func (r *Record) Satisfies(want *Record) bool {
	if r.Subject != want.Subject || r.Group != want.Group || r.Rate != want.Rate || !equalGrants(r.Grants, want.Grants) {
		return false
	}
	for _, token := range want.Tokens {
		if !slices.ContainsFunc(r.Tokens, func(s Secret) bool { return s.Hash == token.Hash && s.Life == token.Life }) {
			return false
		}
	}
	if r.ExpiresAt.IsZero() || want.ExpiresAt.IsZero() {
		return r.ExpiresAt.Equal(want.ExpiresAt)
	}
	return r.ExpiresAt.After(want.CreatedAt) && r.ExpiresAt.Sub(r.CreatedAt) == want.ExpiresAt.Sub(want.CreatedAt)
}

func equalGrants(a, b []Grant) bool {
	return slices.EqualFunc(a, b, func(a, b Grant) bool { return a.Role == b.Role && slices.Equal(a.Queues, b.Queues) })
}

// ErrNone means that no record has the given name.
var ErrNone = errors.New("no token with that name")

// Create stores a new record. If its name is in use, it returns the record that has the name instead.
func Create(ctx context.Context, n node.Writer, r *Record) (existing *Record, err error) {
	for {
		var stored Record
		if err := View(ctx, n, r.Name, &stored); !errors.Is(err, ErrNone) {
			return &stored, err
		}
		err := Put(ctx, n, r, task.NoRevision)
		if !errors.Is(err, task.DocumentChanged) || ctx.Err() != nil {
			return nil, err
		}
	}
}

// Change reads a record, applies change to it and writes it back. It starts over if the record was
// modified concurrently.
func Change(ctx context.Context, n node.Writer, name string, change func(*Record) error) error {
	for {
		var r Record
		if err := View(ctx, n, name, &r); err != nil {
			return err
		}
		if err := change(&r); err != nil {
			return err
		}
		err := Put(ctx, n, &r, r.revision)
		if !errors.Is(err, task.DocumentChanged) || ctx.Err() != nil {
			return err
		}
	}
}

// View reads the record with the given name.
func View(ctx context.Context, n node.Reader, name string, r *Record) error {
	var d task.Document
	var ok bool
	err := n.Read(ctx, false, func(v *raftfsm.View) error {
		d, ok = v.Document(task.SpaceToken, name)
		return nil
	})
	if err != nil {
		return err
	}
	if !ok {
		return ErrNone
	}
	*r, err = Parse(d)
	r.revision = d.Revision
	return err
}

// maxRecordBytes is the state machine's limit on the size of a document.
const maxRecordBytes = 64 << 10

// Put writes a record if the stored one still has the given revision. If it does not fit, its
// oldest sessions are evicted.
func Put(ctx context.Context, n node.Writer, r *Record, revision uint64) error {
	for {
		body, err := r.Body()
		if err != nil {
			return err
		}
		if len(body) > maxRecordBytes && r.evictSession() {
			continue
		}
		err = propose(ctx, n, &task.PutDocument{Space: task.SpaceToken, Name: r.Name, Body: body, If: revision})
		if !errors.Is(err, task.DocumentsFull) || !r.evictSession() {
			return err
		}
	}
}

// ETag returns the tag of the record's grants.
func (r *Record) ETag() task.ETag {
	grants, _ := json.Marshal(r.Grants) // Body reports the error
	return task.ETagOf(grants)
}

// Remove deletes a record that matches the condition, which revokes its tokens.
func Remove(ctx context.Context, n node.Writer, name string, condition task.ETag) error {
	return node.ChangeDocument(ctx, n, func() (task.Command, error) {
		var r Record
		if err := View(ctx, n, name, &r); err != nil {
			return nil, err
		}
		if !condition.Matches(r.ETag()) {
			return nil, condition.Refusal()
		}

		// Without a condition, a holder that keeps changing the record cannot delay its revocation.
		remove := &task.DeleteDocument{Space: task.SpaceToken, Name: name}
		if condition != task.AnyETag {
			remove.If = r.revision
		}
		return remove, nil
	})
}

func propose(ctx context.Context, n node.Writer, c task.Command) error {
	res, err := node.Propose(ctx, n, c, true)
	if err != nil {
		return err
	}
	return res.Items[0].Code.Err()
}
