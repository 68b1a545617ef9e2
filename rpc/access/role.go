package access

import (
	"fmt"
	"slices"
	"strings"

	"github.com/rowlock/rowlock/input"
	"github.com/rowlock/rowlock/rpc/message"
	"github.com/rowlock/rowlock/task"
)

// Rights are built from three things. An Action is what a method requires (rules.go). A Role is a
// fixed set of actions. A Grant gives a role on the queues that match some patterns.
//
// A Principal is an authenticated caller. newPrincipal flattens a caller's grants into one list of
// patterns for each action, so that checks of access do not involve roles.

// Action is a category of access that a method requires.
type Action uint8

// The actions.
const (
	Read       Action = iota // see the contents of tasks: payloads, results, output and error messages
	Produce                  // enqueue and cancel tasks
	Work                     // lease tasks and report their outcomes
	Operate                  // change any task, queue or schedule
	Administer               // manage members, backups, restores and access
	Observe                  // see queues, schedules, workers, and tasks without their contents
	Enqueue                  // enqueue tasks that neither change nor depend on other tasks

	actionCount
)

// wording describes each action in denials, with the least role that allows it.
var wording = [actionCount]struct{ verb, role string }{
	Read:       {"read task contents in ", "reader"},
	Produce:    {"manage tasks in ", "producer"},
	Work:       {"run tasks of ", "worker"},
	Operate:    {"change ", "operator"},
	Administer: {"administer the cluster", "admin"},
	Observe:    {"read ", "viewer"},
	Enqueue:    {"enqueue to ", "enqueuer or producer"},
}

// On describes the action on the given queues, for error messages.
func (a Action) On(queues string) string {
	if a == Administer {
		return wording[a].verb
	}
	return wording[a].verb + queues
}

// Role is a named set of actions.
type Role string

// The roles.
const (
	Viewer   Role = "viewer"
	Reader   Role = "reader"
	Enqueuer Role = "enqueuer"
	Producer Role = "producer"
	Worker   Role = "worker"
	Operator Role = "operator"
	Admin    Role = "admin"
)

// Roles lists all roles, from least to most privileged.
var Roles = []Role{Viewer, Reader, Enqueuer, Producer, Worker, Operator, Admin}

// actions lists the actions of each role.
var actions = map[Role][]Action{
	Viewer:   {Observe},
	Reader:   {Observe, Read},
	Enqueuer: {Enqueue},
	Producer: {Observe, Read, Enqueue, Produce}, // producers also wait for results
	Worker:   {Work},
	Operator: {Observe, Read, Enqueue, Produce, Operate},
	Admin:    {Observe, Read, Enqueue, Produce, Work, Operate, Administer},
}

// Everything is the pattern that matches all queues.
const Everything = "*"

// MaxPatterns limits the patterns of a grant, and MaxGrants limits the grants of a record.
const (
	MaxPatterns = 100
	MaxGrants   = 20
)

// Grant gives a role on the queues that match any of its patterns.
type Grant struct {
	Role   Role     `json:"role"`
	Queues []string `json:"queues"`
}

func (g Grant) String() string { return string(g.Role) + ":" + strings.Join(g.Queues, ",") }

// CheckGrants validates grants from user input, and returns them in normalized form.
func CheckGrants(grants []Grant) ([]Grant, error) {
	if len(grants) == 0 {
		return nil, fmt.Errorf("a role is required: want one of %s", join(Roles))
	}
	if len(grants) > MaxGrants {
		return nil, fmt.Errorf("too many grants: %d (limit %d): combine grants with the same role",
			len(grants), MaxGrants)
	}

	checked := make([]Grant, 0, len(grants))
	for _, grant := range grants {
		normalized, err := checkGrant(grant)
		if err != nil {
			return nil, err
		}
		checked = append(checked, normalized)
	}
	return checked, nil
}

// checkGrant validates a grant, and returns it with a lowercase role and sorted, distinct patterns.
// A grant without patterns applies to all queues.
func checkGrant(grant Grant) (Grant, error) {
	name := input.Trim(string(grant.Role))
	role := Role(strings.ToLower(name))
	if _, ok := actions[role]; !ok {
		return Grant{}, fmt.Errorf("role %.64q: want one of %s", grant.Role, join(Roles))
	}

	patterns := make([]string, 0, len(grant.Queues))
	for _, pattern := range grant.Queues {
		pattern = input.Trim(pattern)
		if err := message.CheckServed("", "queues", pattern); err != nil {
			return Grant{}, err
		}
		patterns = append(patterns, pattern)
	}
	if len(patterns) == 0 {
		patterns = []string{Everything}
	}

	if len(patterns) > MaxPatterns {
		return Grant{}, fmt.Errorf(
			"role %s has %d queue patterns (limit %d): use a pattern that covers several",
			role, len(patterns), MaxPatterns)
	}
	if role == Admin && !slices.Contains(patterns, Everything) {
		return Grant{}, fmt.Errorf(
			"the admin role applies to the whole cluster, not %s: use operator for specific queues",
			strings.Join(patterns, ", "))
	}

	slices.Sort(patterns)
	return Grant{Role: role, Queues: slices.Compact(patterns)}, nil
}

// join lists names for an error message.
func join[T ~string](list []T) string {
	text := make([]string, len(list))
	for i, v := range list {
		text[i] = string(v)
	}
	return strings.Join(text, ", ")
}

// newPrincipal returns a principal with the given grants, which must have passed CheckGrants.
func newPrincipal(name, tokenID string, grants []Grant) *Principal {
	p := &Principal{Name: name, TokenID: tokenID, Grants: grants}
	for _, grant := range grants {
		for _, action := range actions[grant.Role] {
			p.allowed[action] = append(p.allowed[action], grant.Queues...)
		}
	}

	// Invariant: a list that has Everything has no other pattern. Everywhere relies on this.
	for action, patterns := range p.allowed {
		if slices.Contains(patterns, Everything) {
			p.allowed[action] = []string{Everything}
		}
	}

	p.team = task.TeamOf(p.teamPatterns()...)
	return p
}

// adminPrincipal returns a principal with full access.
func adminPrincipal(name string) *Principal {
	grant := Grant{Role: Admin, Queues: []string{Everything}}
	return newPrincipal(name, "" /* tokenID */, []Grant{grant})
}

// Somewhere reports whether p has the action on at least one queue.
func (p *Principal) Somewhere(a Action) bool { return len(p.allowed[a]) > 0 }

// Everywhere reports whether p has the action on all queues.
func (p *Principal) Everywhere(a Action) bool {
	return len(p.allowed[a]) == 1 && p.allowed[a][0] == Everything
}

// On reports whether p has the action on a queue, or on every queue that a pattern matches. A '*'
// in queue is matched only by a '*' in a grant.
func (p *Principal) On(a Action, queue string) bool {
	return slices.ContainsFunc(p.allowed[a], func(pattern string) bool {
		return task.MatchQueue(pattern, queue)
	})
}
