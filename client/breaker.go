package client

import (
	"time"

	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

// BreakerMode says which tasks of a queue share a circuit breaker.
type BreakerMode string

// The modes.
const (
	// BreakerOff closes a queue's breakers, and opens no more.
	BreakerOff BreakerMode = "off"
	// BreakerKind gives each kind a breaker.
	BreakerKind BreakerMode = "kind"
	// BreakerKey gives each fair key a breaker. Tasks without a key are exempt.
	BreakerKey BreakerMode = "key"
)

func breakerModeOf(mode *rowlockv1.QueueSettings_BreakerMode) BreakerMode {
	if mode == nil {
		return ""
	}
	return BreakerMode(mode.String())
}

// proto returns nil if the mode is empty or unknown.
func (mode BreakerMode) proto() *rowlockv1.QueueSettings_BreakerMode {
	number, ok := rowlockv1.QueueSettings_BreakerMode_value[string(mode)]
	if !ok {
		return nil
	}
	return rowlockv1.QueueSettings_BreakerMode(number).Enum()
}

// Breaker is an open circuit breaker. Its tasks wait, except for probes, until one succeeds or
// Queues.Lift is called with its Target.
type Breaker struct {
	Target   HoldTarget `json:"target"`
	OpenedAt time.Time  `json:"opened_at"`
	// NextProbeAt is zero if a probe may start now.
	NextProbeAt time.Time `json:"next_probe_at,omitzero"`
	// LastError is a one-line summary of the last error, or "[redacted]" for a viewer.
	LastError string `json:"last_error"`
	// TaskID is the task that failed last.
	TaskID string `json:"task_id"`
}

// OpenBreakers summarizes the open circuit breakers of a queue.
type OpenBreakers struct {
	Count int `json:"count"`
	// First has the first ten by name. Queues.Keys returns more.
	First []Breaker `json:"first"`
}
