package store

import (
	"encoding/binary"
	"errors"
	"os"

	raftboltdb "github.com/hashicorp/raft-boltdb/v2"
	"go.etcd.io/bbolt"

	"github.com/rowlock/rowlock/store/disk"
)

// LogValue is a key and a value of raft.StableStore.
type LogValue struct{ Key, Value []byte }

// Set writes a value durably.
func (l *LogStore) Set(key, value []byte) error { return l.SetAll(LogValue{key, value}) }

// SetAll writes values durably. A crash may leave any prefix of them.
//
// With the entries in segments, raft.db is only a few pages long, so SetAll replaces it with an
// updated copy. That takes two fsyncs in all, whereas an update in place takes two for each value.
func (l *LogStore) SetAll(values ...LogValue) error {
	return l.change("set", func() error {
		if l.segments == nil {
			return l.putValues(l.bolt, values)
		}
		fresh, err := l.replaceFile(values)
		if err != nil { // raft.db is unchanged, and a member must be able to vote without space for a copy
			return l.updateFile(values)
		}
		l.fileMu.Lock()
		old := l.bolt
		l.bolt = fresh
		l.fileMu.Unlock()
		return errors.Join(old.Close(), disk.Sync(string(l.dir)))
	})
}

// replaceFile renames a durable copy of raft.db with the given values over raft.db. The returned
// store does not sync its writes.
func (l *LogStore) replaceFile(values []LogValue) (*raftboltdb.BoltStore, error) {
	data, err := os.ReadFile(l.dir.Log())
	if err != nil {
		return nil, err
	}
	path := l.dir.temporaryPath("votes.db")
	defer os.Remove(path)
	if err := disk.WriteFile(path, data); err != nil {
		return nil, err
	}
	options := unsyncedOptions()
	fresh, err := reopenLogFile(path, options)
	if err != nil {
		return nil, err
	}
	if err = errors.Join(l.putValues(fresh, values), fresh.Sync()); err == nil {
		err = os.Rename(path, l.dir.Log())
	}
	if err != nil {
		return nil, errors.Join(err, fresh.Close())
	}
	return fresh, nil
}

// updateFile reopens raft.db with syncing enabled, and writes values in place.
func (l *LogStore) updateFile(values []LogValue) error {
	l.fileMu.Lock()
	defer l.fileMu.Unlock()
	if err := l.bolt.Close(); err != nil {
		return err
	}
	synced, err := reopenLogFile(l.dir.Log(), l.boltLogger.options(0))
	if err != nil {
		return err
	}
	l.bolt = synced
	return errors.Join(l.putValues(synced, values), disk.Sync(string(l.dir))) // an earlier rename may not be durable yet
}

// reopenLogFile is openLogFile for a file whose entries and keys are already known.
func reopenLogFile(path string, options *bbolt.Options) (*raftboltdb.BoltStore, error) {
	return openLogFile(path, options, &logWalk{sizes: &logSizes{}, keys: map[string]struct{}{}})
}

// putValues writes each value with its checksum, in a transaction of its own.
func (l *LogStore) putValues(to *raftboltdb.BoltStore, values []LogValue) error {
	for i, v := range values {
		framed := append(make([]byte, crcSize, crcSize+len(v.Value)), v.Value...)
		seal(v.Key, framed)
		l.conf[string(v.Key)] = struct{}{}
		err := to.Set(v.Key, framed)
		if err == nil && l.segments != nil && i == len(values)-1 {
			// Repeat the last write, so that both of bbolt's meta pages include it. If the newer
			// meta page is damaged, bbolt falls back to the older one, and a member that forgets
			// its vote could vote twice in a term. With entries in segments, the next write to this
			// file could be days away.
			err = to.Set(v.Key, framed)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// Get reads a value. If the key was never set, it returns raft-boltdb's error unwrapped, because
// Raft recognizes that error by its text, "not found".
func (l *LogStore) Get(key []byte) (value []byte, err error) {
	err = l.read(func(b *raftboltdb.BoltStore) (err error) { value, err = b.Get(key); return err })
	if err != nil {
		return nil, err
	}
	return unframe(bucketConf, key, value)
}

// SetUint64 writes a number durably.
func (l *LogStore) SetUint64(key []byte, value uint64) error {
	return l.Set(key, binary.BigEndian.AppendUint64(nil, value))
}

// GetUint64 reads a number; see Get.
func (l *LogStore) GetUint64(key []byte) (uint64, error) {
	b, err := l.Get(key)
	if err != nil {
		return 0, err
	}
	if len(b) != 8 {
		return 0, corrupt(bucketConf, key, "not a number")
	}
	return binary.BigEndian.Uint64(b), nil
}
