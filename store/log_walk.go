package store

import (
	"encoding/binary"
	"fmt"

	"github.com/rowlock/rowlock/store/pages"
)

// maxConf is the size limit in bytes of a value in the conf bucket, where Raft stores terms and a
// candidate's address.
const maxConf = 64 << 10

// logWalk is a pages.Visitor that checks raft.db before raft-boltdb opens it:
//   - It rejects a file that lacks a bucket or has an unknown one. raft-boltdb would silently
//     recreate a missing bucket, and the member would forget its vote.
//   - It checks that the entries are consecutive.
//   - It verifies the checksums of terms and votes, which cover their keys. A value with a damaged
//     key would otherwise appear never to have been set.
type logWalk struct {
	sizes      *logSizes
	keys       map[string]struct{} // receives the keys of the conf bucket
	logs, conf bool
	inSegments bool   // whether the entries are in segments
	unknown    string // name of an unknown bucket
}

// check walks the file at path. An additional bucket is how a newer version marks its log, whereas
// damage to a name leaves a bucket missing.
func (w *logWalk) check(path string) error {
	if err := pages.Check(path, w); err != nil {
		return err
	}
	damagedMarker := !w.inSegments && len(w.unknown) == len(bucketElsewhere)
	switch {
	case !w.logs || !w.conf || damagedMarker:
		return fmt.Errorf("%w: %s isn't a raft log: a bucket is missing", ErrCorrupt, path)
	case w.unknown != "":
		return fmt.Errorf("%w: %s has the bucket %q", ErrFormat, path, w.unknown)
	}
	return nil
}

func (w *logWalk) Bucket(name string) (int, error) {
	switch name {
	case bucketLogs:
		w.logs = true
		return 0, nil
	case bucketConf:
		w.conf = true
		return maxConf, nil
	case bucketElsewhere:
		w.inSegments = true
		return 0, nil
	}
	w.unknown = name
	return 0, nil
}

func (w *logWalk) Leaf(bucket string, key, head []byte, size int) error {
	if bucket == bucketConf {
		w.keys[string(key)] = struct{}{}
		_, err := unframe(bucket, key, head)
		return err
	}
	if bucket == w.unknown {
		return nil
	}
	if len(key) != 8 {
		return corrupt(bucket, key, "key isn't an index")
	}
	piece := binary.BigEndian.Uint64(key)
	return w.sizes.load(piece>>pieceBits, piece&(1<<pieceBits-1), uint64(size))
}
