package store

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"slices"

	"go.etcd.io/bbolt"
)

// Epoch is the part of the log that one leader wrote, identified by its first command. Commands
// contain a timestamp and their proposer, so no two are equal. If a copy of a data directory is run
// separately, it therefore starts an epoch that no other history has.
type Epoch struct {
	Term  uint64
	First uint64 // index of the first command, or 0 if the epochs up to and including Term are unknown
	Sum   EpochSum
}

// EpochSum is the truncated SHA-256 of an epoch's first command.
type EpochSum [16]byte

// known reports whether the epoch's first command was recorded.
func (e Epoch) known() bool { return e.First != 0 }

// Epochs lists the epochs of a log in term order. It distinguishes histories that have the same
// indexes and terms, even after the entries have been deleted. An Epochs value is never modified in
// place.
type Epochs []Epoch

// maxEpochs is the maximum number of epochs kept in memory and in the state file. Each takes 32
// bytes.
const maxEpochs = 512

// Pass returns the epochs after the next command of the log. The first command of a term starts a
// new epoch.
func (e Epochs) Pass(index, term uint64, data []byte) Epochs {
	if n := len(e); n > 0 && e[n-1].Term >= term {
		return e
	}
	sum := sha256.Sum256(data)
	begun := Epoch{Term: term, First: index}
	copy(begun.Sum[:], sum[:])
	e = append(slices.Clip(e), begun)
	if len(e) > maxEpochs {
		e = slices.Clone(e[len(e)-maxEpochs:])
		e[0] = Epoch{Term: e[0].Term}
	}
	return e
}

// Of returns the epoch of an applied entry. It reports false if the epoch is unknown.
func (e Epochs) Of(index uint64) (Epoch, bool) {
	for _, one := range slices.Backward(e) {
		if !one.known() {
			break
		}
		if one.First <= index {
			return one, true
		}
	}
	return Epoch{}, false
}

// Kinship describes whether a log entry belongs to this history.
type Kinship int

// The results of Epochs.Judge.
const (
	// Unknown means that the recorded epochs are not sufficient to decide.
	Unknown Kinship = iota
	// Ours means that the entry is part of this history.
	Ours
	// Foreign means that the entry belongs to another history, or has not been applied in this one.
	Foreign
)

// Judge determines whether the entry with the given index and epoch belongs to the history e, which
// has been applied up to index applied.
func (e Epochs) Judge(index uint64, of Epoch, applied uint64) Kinship {
	if !of.known() {
		return Unknown
	}
	i, found := slices.BinarySearchFunc(e, of.Term, func(one Epoch, term uint64) int {
		switch {
		case one.Term < term:
			return -1
		case one.Term > term:
			return 1
		}
		return 0
	})
	switch {
	case i < len(e) && !e[i].known():
		return Unknown
	case !found || e[i] != of || index > applied:
		return Foreign
	case i+1 == len(e) || !e[i+1].known() || index < e[i+1].First:
		return Ours
	}
	return Foreign
}

// keyEpochs is the key of the epochs in the meta bucket. Files from older versions do not have it.
var keyEpochs = []byte("epochs")

const epochBytes = 8 + 8 + len(EpochSum{})

// putEpochs writes e to the meta bucket, unless it is already stored.
func putEpochs(meta *bbolt.Bucket, a *arena, e Epochs) error {
	if len(e) == 0 {
		return meta.Delete(keyEpochs)
	}
	b := a.make(crcSize + epochBytes*len(e))
	for i, one := range e {
		at := b[crcSize+i*epochBytes:]
		binary.BigEndian.PutUint64(at, one.Term)
		binary.BigEndian.PutUint64(at[8:], one.First)
		copy(at[16:], one.Sum[:])
	}
	seal(keyEpochs, b)
	if bytes.Equal(meta.Get(keyEpochs), b) {
		return nil
	}
	return meta.Put(keyEpochs, b)
}

// readEpochs reads the epochs up to position p. If p has a later term than the stored epochs, as
// when a version without epochs has applied entries, it appends an unknown epoch.
func readEpochs(meta *bbolt.Bucket, p Position) (e Epochs, err error) {
	if b := meta.Get(keyEpochs); b != nil {
		v, err := unframe(bucketMeta, keyEpochs, b)
		if err != nil {
			return nil, err
		}
		if len(v)%epochBytes != 0 {
			return nil, corrupt(bucketMeta, keyEpochs, "value has the wrong size")
		}
		for ; len(v) > 0; v = v[epochBytes:] {
			one := Epoch{Term: binary.BigEndian.Uint64(v), First: binary.BigEndian.Uint64(v[8:])}
			copy(one.Sum[:], v[16:])
			e = append(e, one)
		}
	}
	if p.Index > 0 && (len(e) == 0 || e[len(e)-1].Term < p.Term) {
		e = append(e, Epoch{Term: p.Term})
	}
	return e, nil
}
