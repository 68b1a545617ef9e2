package store

import "github.com/rowlock/rowlock/task"

// Sieve reports whether a finished task is worth decoding. Its arguments are valid during the call only.
type Sieve func(record, payload []byte) bool

// SiftFinished returns the tasks of a queue's history that pass a sieve, oldest first, whose sequences are at least from and below before.
// It also returns the first task of that range, so that the caller learns how far back in time the range reaches.
func (v *View) SiftFinished(queue uint32, from, before uint64, passes Sieve) ([]task.Task, error) {
	var found []stored
	err := guard(func() error {
		mark, err := v.mark(queue)
		if err != nil {
			return err
		}
		from, h := max(from, mark), v.historyOf(queue)
		var previous chunk
		for c, ok, err := h.at(from); ; c, ok, err = h.next() {
			if err != nil || !ok {
				return err
			}
			if previous.entries != nil && c.first != previous.last()+1 {
				return gap(previous, c)
			}
			previous = c
			for s := max(c.first, from); s < min(c.last()+1, before); s++ {
				// appendStored reports a damaged payload, unless its task was deleted.
				if payload, err := c.payload(c.position(s)); err == nil && s != from && !passes(c.record(c.position(s)), payload) {
					continue
				}
				if found, err = v.appendStored(found, c, s); err != nil {
					return err
				}
			}
			if c.last()+1 >= before {
				return nil
			}
		}
	})
	return decodeStored(found, err)
}
