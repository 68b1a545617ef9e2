package access

import (
	"context"
	"slices"

	"github.com/rowlock/rowlock/task"
)

// teamPatterns returns the queues that the caller can change or, if there are none, those that it
// can see.
func (p *Principal) teamPatterns() []string {
	if changes := slices.Concat(p.allowed[Enqueue], p.allowed[Work]); len(changes) > 0 {
		return changes
	}
	return p.allowed[Observe]
}

// Team returns the caller's team. Tokens with the same queues are one team, whatever their names
// and roles. p may be nil.
func (p *Principal) Team() task.Team {
	if p == nil || p.Name == "" {
		return ""
	}
	return p.team
}

// TeamIn returns the team that is charged for a resource in the given queues. If the caller has all
// queues, the team of the given queues is charged instead. Otherwise the caller's team would appear
// to hold the resources of all teams.
func (p *Principal) TeamIn(queues ...string) task.Team {
	if team := p.Team(); team != Everything {
		return team
	}
	return task.TeamOf(queues...)
}

// Team returns the team of a request that has not been authorized yet, or the empty team if its
// credentials are invalid.
func (g *Guard) Team(ctx context.Context, port Port) task.Team {
	if !g.On() {
		return ""
	}
	p, _ := g.identifyWith(ctx, port, lastKnown)
	return p.Team()
}

// Teams returns the teams that the stored grants define, or nil if access control is disabled.
func (g *Guard) Teams() *task.Teams {
	if !g.On() {
		return nil
	}
	return g.current().teams
}

func teamsOf(holders map[holderKey]*holder) *task.Teams {
	var patterns []string
	for _, h := range holders {
		patterns = append(patterns, h.teamPatterns()...)
	}
	return task.NewTeams(patterns)
}
