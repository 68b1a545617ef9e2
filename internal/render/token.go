package render

import (
	"cmp"
	"fmt"
	"strings"
	"time"

	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

// Grant is a role on some queues.
type Grant struct {
	Role   string   `json:"role"`
	Queues []string `json:"queues"`
}

// Secret describes one of the tokens issued under a name. It does not contain the token's value.
type Secret struct {
	ID         string     `json:"id"`
	CreatedAt  *time.Time `json:"created_at,omitempty"`
	ExpiresAt  *time.Time `json:"expires_at,omitempty"`
	LastUsedAt *time.Time `json:"last_used_at,omitempty"`
	Session    bool       `json:"session,omitempty"`
	User       string     `json:"user,omitempty"`
	CreatedBy  string     `json:"created_by,omitempty"`
}

// Until describes when the token stops being valid, as text that follows the word "until".
func (s Secret) Until(now time.Time) string {
	if s.ExpiresAt == nil {
		return "it is revoked"
	}
	return Clock(s.ExpiresAt, now)
}

// Token describes a token name, its grants and the tokens issued under it.
type Token struct {
	Name        string     `json:"name"`
	Description string     `json:"description,omitempty"`
	Grants      []Grant    `json:"grants"`
	Tokens      []Secret   `json:"tokens" api:"secrets"`
	CreatedAt   *time.Time `json:"created_at,omitempty"`
	CreatedBy   string     `json:"created_by,omitempty"`
	MaxRate     float64    `json:"max_rate,omitempty"`
	Subject     string     `json:"subject,omitempty"`
	Group       string     `json:"group,omitempty"`
	ExpiresAt   *time.Time `json:"expires_at,omitempty"`
	ETag        string     `json:"etag,omitempty"`
}

// May describes the holder's roles and their queues.
func (t *Token) May() string { return may(t.Grants) }

func may(grants []Grant) string {
	parts := make([]string, len(grants))
	for i, g := range grants {
		parts[i] = g.Role
		if len(g.Queues) != 1 || g.Queues[0] != "*" {
			parts[i] += " on " + strings.Join(g.Queues, ", ")
		}
	}
	return strings.Join(parts, "; ")
}

// NewToken converts a token from the API.
func NewToken(t *rowlockv1.Token) Token { return one[Token](t) }

// NewTokens converts a page of tokens.
func NewTokens(list []*rowlockv1.Token) []Token { return all[Token](list) }

// Table adds the token's details to table.
func (t *Token) Table(table *Table) {
	table.Pair("name", t.Name)
	table.Pair("description", t.Description)
	table.Pair("may", t.May())
	table.Pair("subject", t.Subject)
	table.Pair("group", t.Group)
	if t.ExpiresAt != nil {
		table.Pair("expires", t.ExpiresAt.Format(time.RFC3339))
	}
	if t.MaxRate > 0 {
		table.Pair("calls", fmt.Sprintf("%g per second", t.MaxRate))
	}
	table.Pair("tokens", fmt.Sprint(len(t.Tokens)))
}

// Tokens returns a function that adds a row for each token.
func Tokens(now time.Time) func(*Table, []Token) {
	return func(table *Table, list []Token) {
		table.Head("name", "may", "token", "last used", "ends", "description")
		for _, t := range list {
			for _, s := range t.Tokens {
				used := "never"
				ends := "never"
				if s.LastUsedAt != nil {
					used = Clock(s.LastUsedAt, now)
				}
				if s.ExpiresAt != nil {
					ends = Clock(s.ExpiresAt, now)
				}
				table.Row(t.Name, t.May(), s.ID, used, ends, cmp.Or(s.User, t.Description))
			}
			ends := "never"
			if t.ExpiresAt != nil {
				ends = Clock(t.ExpiresAt, now)
			}
			switch {
			case t.Subject != "":
				table.Row(t.Name, t.May(), "subject "+t.Subject, "", ends, t.Description)
			case t.Group != "":
				table.Row(t.Name, t.May(), "group "+t.Group, "", ends, t.Description)
			case len(t.Tokens) == 0:
				table.Row(t.Name, t.May(), "all expired", "", "", t.Description)
			}
		}
	}
}

// Caller is the caller's identity, as authenticated by the cluster.
type Caller struct {
	Name          string  `json:"name,omitempty"`
	TokenID       string  `json:"token_id,omitempty"`
	Grants        []Grant `json:"grants"`
	AccessControl bool    `json:"access_control"`

	AcceptsAnonymous bool `json:"accepts_anonymous,omitempty"`
}

// NewCaller converts a WhoAmI response.
func NewCaller(c *rowlockv1.WhoAmIResponse) Caller { return one[Caller](c) }

// Table adds the caller's details to table.
func (c *Caller) Table(table *Table) {
	if !c.AccessControl {
		table.Pair("access", "open: this cluster does not require tokens, so every client has full access")
		return
	}
	table.Pair("name", c.Name)
	table.Pair("token", c.TokenID)
	table.Pair("may", may(c.Grants))
}
