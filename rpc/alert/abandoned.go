package alert

import (
	"context"
	"slices"
	"sync"
	"time"
)

// abandonedFor is how long the keeper tries to resolve the incidents of an alert that was deleted
// or given another receiver.
const abandonedFor = time.Hour

// incidents is a copy of an alert whose receiver may have open incidents for its causes.
type incidents struct {
	Record
	at time.Time // when the copy was current
}

// remember keeps a copy of r for the next Look, if its receiver tracks incidents.
func (k *Keeper) remember(r *Record, at time.Time) {
	if len(r.Causes) > 0 && r.hasIncidents() {
		k.openMu.Lock()
		defer k.openMu.Unlock()
		k.openIncidents = append(k.openIncidents, incidents{*r, at})
	}
}

// takeOpen removes and returns the remembered alerts.
func (k *Keeper) takeOpen() (open []incidents) {
	k.openMu.Lock()
	defer k.openMu.Unlock()
	open = k.openIncidents
	k.openIncidents = nil
	return open
}

// resolveAbandoned resolves the causes of remembered alerts that no current alert has for the same
// receiver.
func (k *Keeper) resolveAbandoned(ctx context.Context, open []incidents, current []*Record, now time.Time) {
	ctx, cancel := context.WithTimeout(ctx, sendTimeout) // the current alerts wait for this
	defer cancel()
	byURL := map[string][]incidents{}
	for _, old := range open {
		heir := slices.IndexFunc(current, func(r *Record) bool { return r.Name == old.Name && r.hasSameReceiver(&old.Record) })
		old.Causes = filterCauses(old.Causes, func(c Cause) bool { return heir < 0 || findCause(current[heir].Causes, c.ID) == nil })
		if len(old.Causes) > 0 {
			byURL[old.URL] = append(byURL[old.URL], old)
		}
	}
	var group sync.WaitGroup
	for _, list := range byURL {
		group.Go(func() { // a receiver that hangs must not use up the time of the others
			for i := range list {
				k.resolve(ctx, &list[i], now)
			}
		})
	}
	group.Wait()
}

// resolve ends all causes of an abandoned alert, or remembers it for another attempt.
func (k *Keeper) resolve(ctx context.Context, old *incidents, now time.Time) {
	for i := range old.Causes {
		old.Causes[i].Over = true
	}
	old.Due = old.notificationID(old.at) + "-end"
	if err := k.deliver(ctx, &old.Record, nil, now); err != nil && now.Sub(old.at) < abandonedFor {
		k.remember(&old.Record, old.at)
	} else if err != nil {
		k.logger.Warn("cannot resolve the incidents of a deleted or changed alert", "alert", old.Name, "webhook", old.Webhook(), "error", err)
	}
}
