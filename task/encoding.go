package task

import (
	"slices"
	"strings"

	"github.com/rowlock/rowlock/task/internal/wire"
)

// This file encodes the values that many commands and records contain. The primitives are in
// package wire, and tail.go says how an encoding gains a field.

// reader decodes a command or a record.
type reader struct {
	wire.Reader
	enclosing opcode      // opcode of the enclosing command, or 0
	spare     *spareTasks // may be nil
}

func newReader(b []byte) reader { return reader{Reader: wire.NewReader(b)} }

func appendLabels(b []byte, labels []Label) []byte {
	b = wire.AppendUint(b, uint64(len(labels)))
	for _, l := range labels {
		b = wire.AppendBytes(b, l.Key)
		b = wire.AppendBytes(b, l.Value)
	}
	return b
}

func (r *reader) labels() []Label { return r.labelsInto(nil) }

// labelsInto decodes labels, reusing the memory of the given slice.
func (r *reader) labelsInto(labels []Label) []Label {
	n := r.Count()
	if n == 0 {
		return nil
	}
	labels = slices.Grow(labels[:0], n)[:n]
	for i := range labels {
		labels[i] = Label{
			Key:   r.Text(),
			Value: r.Text(),
		}
	}
	return labels
}

// cloneNames copies names that may alias a decoder's input.
func cloneNames(names []string) []string {
	names = slices.Clone(names)
	for i := range names {
		names[i] = strings.Clone(names[i])
	}
	return names
}

// namesSize estimates the memory of a list of names in bytes.
func namesSize(names []string) (size int) {
	const stringHeader = 16
	for _, name := range names {
		size += stringHeader + len(name)
	}
	return size
}

func appendIDs(b []byte, ids []ID) []byte {
	b = wire.AppendUint(b, uint64(len(ids)))
	for _, id := range ids {
		b = wire.AppendUint(b, uint64(id))
	}
	return b
}

func (r *reader) ids() []ID {
	n := r.Count()
	if n == 0 {
		return nil
	}
	ids := make([]ID, n)
	for i := range ids {
		ids[i] = ID(r.Uint())
	}
	return ids
}

func appendBackoff(b []byte, v Backoff) []byte {
	b = wire.AppendInt(b, v.Initial)
	b = wire.AppendInt(b, v.Maximum)
	b = wire.AppendUint(b, uint64(v.Multiplier))
	b = wire.AppendUint(b, uint64(len(v.Delays)))
	for _, d := range v.Delays {
		b = wire.AppendInt(b, d)
	}
	return b
}

func (r *reader) backoff() Backoff {
	v := Backoff{
		Initial:    r.Int(),
		Maximum:    r.Int(),
		Multiplier: r.Uint32(),
	}
	if n := r.Count(); n > 0 {
		v.Delays = make([]Duration, n)
		for i := range v.Delays {
			v.Delays[i] = r.Int()
		}
	}
	return v
}
