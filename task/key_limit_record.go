package task

import "github.com/rowlock/rowlock/task/internal/wire"

// This file encodes the limits of single fair keys (key_limit.go), and the command that sets them:
//
//	SetKeyLimits  queue name | number of changes | change...
//	change        fair key | SetMaxRunning | SetRate | KeyLimits
//	KeyLimits     MaxRunning | Rate.Tasks | Rate.Per | Rate.Burst
//
// SetMaxRunning and SetRate are one byte each, 0 or 1. Rate.Per is a signed varint, in
// microseconds, and the other numbers are unsigned varints. A string is preceded by its length
// (package wire).
//
// Released encodings never change; tail.go says where new fields go.

func (l KeyLimits) append(b []byte) []byte {
	b = wire.AppendUint(b, uint64(l.MaxRunning))
	return l.Rate.append(b)
}

func (r *reader) keyLimits() KeyLimits {
	return KeyLimits{
		MaxRunning: r.Uint32(),
		Rate:       r.rate(),
	}
}

func (c *SetKeyLimits) encode(b []byte) []byte {
	b = wire.AppendBytes(b, c.Queue)
	b = wire.AppendUint(b, uint64(len(c.Keys)))
	for _, change := range c.Keys {
		b = wire.AppendBytes(b, change.Key)
		b = wire.AppendBool(b, change.SetMaxRunning)
		b = wire.AppendBool(b, change.SetRate)
		b = change.Limits.append(b)
	}
	return b
}

func (c *SetKeyLimits) decode(r *reader) {
	c.Queue = r.Text()
	for n := r.Count(); n > 0 && !r.Failed(); n-- {
		c.Keys = append(c.Keys, KeyChange{
			Key:           r.Text(),
			SetMaxRunning: r.Bool(),
			SetRate:       r.Bool(),
			Limits:        r.keyLimits(),
		})
	}
}
