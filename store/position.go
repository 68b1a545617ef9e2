package store

import (
	"encoding/binary"
	"fmt"

	"go.etcd.io/bbolt"
)

// Position identifies the last log entry that the state file includes. It also holds the membership
// configuration at that entry, in Raft's encoding, and the index of the entry that set it.
type Position struct {
	Index              uint64
	Term               uint64
	Configuration      []byte
	ConfigurationIndex uint64
	Epochs             Epochs
}

// formatVersion is the version of the state file's format.
const formatVersion = 1

var (
	keyFormat   = []byte("format")
	keyPosition = []byte("position")
)

func encodePosition(a *arena, p Position) []byte {
	b := a.make(crcSize + 24 + len(p.Configuration))
	binary.BigEndian.PutUint64(b[crcSize:], p.Index)
	binary.BigEndian.PutUint64(b[crcSize+8:], p.Term)
	binary.BigEndian.PutUint64(b[crcSize+16:], p.ConfigurationIndex)
	copy(b[crcSize+24:], p.Configuration)
	seal(keyPosition, b)
	return b
}

// putPosition writes p to the meta bucket.
func putPosition(meta *bbolt.Bucket, a *arena, p Position) error {
	if err := putEpochs(meta, a, p.Epochs); err != nil {
		return err
	}
	return meta.Put(keyPosition, encodePosition(a, p))
}

// positionOf reads the position from the meta bucket.
func positionOf(meta *bbolt.Bucket) (Position, error) {
	p, err := decodePosition(meta.Get(keyPosition))
	if err != nil {
		return p, err
	}
	p.Epochs, err = readEpochs(meta, p)
	return p, err
}

// positionSince returns the position of tx, which must not be older than a commit at the index
// written. If a meta page is damaged, bbolt silently falls back to the previous commit.
func positionSince(tx *bbolt.Tx, written uint64) (Position, error) {
	p, err := positionOf(tx.Bucket([]byte(bucketMeta)))
	if err == nil && p.Index < written {
		err = fmt.Errorf("%w: the state file is at entry %d, but entry %d was written",
			ErrCorrupt, p.Index, written)
	}
	return p, err
}

func decodePosition(b []byte) (Position, error) {
	v, err := unframe(bucketMeta, keyPosition, b)
	if err != nil {
		return Position{}, err
	}
	if len(v) < 24 {
		return Position{}, corrupt(bucketMeta, keyPosition, "value is too short")
	}
	return Position{
		Index:              binary.BigEndian.Uint64(v),
		Term:               binary.BigEndian.Uint64(v[8:]),
		ConfigurationIndex: binary.BigEndian.Uint64(v[16:]),
		Configuration:      append([]byte(nil), v[24:]...),
	}, nil
}

// readPosition checks that the file has the required buckets and a supported format, and returns
// its position.
func readPosition(tx *bbolt.Tx) (Position, error) {
	meta := tx.Bucket([]byte(bucketMeta))
	if meta != nil { // the format comes first, because a newer one may have other buckets
		if err := checkFormat(meta.Get(keyFormat)); err != nil {
			return Position{}, err
		}
	}
	for _, name := range append(baseBuckets(), bucketMeta) {
		if tx.Bucket([]byte(name)) == nil {
			return Position{}, fmt.Errorf("%w: not a state file: bucket %s is missing", ErrCorrupt, name)
		}
	}
	return positionOf(meta)
}

// initialize creates the buckets of a new state file, at position zero.
func initialize(tx *bbolt.Tx, a *arena) error {
	meta, err := tx.CreateBucket([]byte(bucketMeta))
	if err != nil {
		return err
	}
	for _, name := range baseBuckets() {
		if err := createBucket(tx, a, name); err != nil {
			return err
		}
	}
	if err := meta.Put(keyFormat, frame(a, keyFormat, []byte{formatVersion})); err != nil {
		return err
	}
	return meta.Put(keyPosition, encodePosition(a, Position{}))
}

// createBucket creates an empty bucket and its digest.
func createBucket(tx *bbolt.Tx, a *arena, name string) error {
	if _, err := tx.CreateBucket([]byte(name)); err != nil {
		return err
	}
	key := digestKey(name)
	return tx.Bucket([]byte(bucketMeta)).Put(key, encodeDigest(a, key, digest{}))
}
