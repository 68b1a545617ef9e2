package store

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"math"
	"os"

	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"
	"go.etcd.io/bbolt"

	"github.com/rowlock/rowlock/store/disk"
	"github.com/rowlock/rowlock/store/pages"
	"github.com/rowlock/rowlock/store/wal"
)

// keyTerm is the key under which Raft stores the current term.
var keyTerm = []byte("CurrentTerm")

// log checks the log. If it is damaged, log builds a replacement from the entries after the state
// file's position, up to the first unreadable one, and returns its path. If the log is intact, it
// returns "".
func (r *repair) log() (string, error) {
	c := newCheck(r.ctx, CheckOptions{})
	c.Position = r.position
	c.Loaded = true
	if err := c.log(r.dir); err != nil || c.Sound() {
		return "", err
	}

	path := r.dir.temporaryPath("repaired-log.db")
	last, whole, err := r.copyLog(path)
	switch damage := c.Findings[0].Text; {
	case err != nil:
		return "", disk.NoSpace(err)
	case whole:
		r.note("the log is damaged (%s), but has every entry that the state needs", damage)
	case last == 0:
		return "", fmt.Errorf("%w (the state file is empty, and the log is damaged: %s)", ErrBeyondRepair, damage)
	default:
		r.report.LogLost = true
		r.note("the log is damaged (%s): any entries after %d are lost", damage, last)
	}
	return path, nil
}

// copyLog creates a raft.db at path with the entries after the state file's position. It returns
// the index that they reach, and whether that is the end of the log.
func (r *repair) copyLog(path string) (last uint64, whole bool, err error) {
	last = r.position.Index
	term := r.position.Term
	err = buildLog(path, LogBolt, func(b *raftboltdb.BoltStore) (err error) {
		fresh := &LogStore{bolt: b, conf: map[string]struct{}{}}
		whole, err = r.salvageEntries(last, func(entry *raft.Log) error {
			last = entry.Index
			term = max(term, entry.Term)
			return fresh.storePieces([]*raft.Log{entry})
		})
		if err != nil {
			return err
		}
		// The votes are lost, so the member must not return to an earlier term.
		return fresh.putValues(b, []LogValue{{keyTerm, binary.BigEndian.AppendUint64(nil, term)}})
	})
	return last, whole, err
}

// salvageEntries calls visit for the consecutive entries that follow the index after, whatever has
// happened to the earlier ones. It reports whether they are known to reach the end of the log.
func (r *repair) salvageEntries(after uint64, visit func(*raft.Log) error) (whole bool, err error) {
	path := r.dir.temporaryPath("pieces.db")
	defer os.Remove(path)
	pieces := &pieceSalvager{after: after}
	if err := pieces.copy(r.dir.Log(), path); err != nil {
		return false, disk.NoSpace(err)
	}
	if !pieces.elsewhere {
		return pieces.read(path, visit)
	}

	whole, err = wal.Salvage(r.dir.Segments(), after, func(index uint64, record []byte) error {
		var entry raft.Log
		if err := errors.Join(r.ctx.Err(), decodeRecord(index, record, &entry)); err != nil {
			return err
		}
		return visit(&entry)
	})
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	return whole, err
}

// pieceSalvager is a pages.Visitor that copies the pieces of entries from the intact pages of a
// raft.db file.
type pieceSalvager struct {
	after uint64 // the entries up to this index are not copied
	tx    *bbolt.Tx
	bytes int // bytes copied since the last commit

	elsewhere bool   // whether the entries may be in segments instead
	last      uint64 // highest index of an entry in the file
	hole      bool   // whether pieces are missing after the last one that was found
}

// copy creates a file at to with the pieces of the file at from.
func (s *pieceSalvager) copy(from, to string) (err error) {
	db, err := bbolt.Open(to, 0o600, unsyncedOptions())
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, db.Close()) }()
	if s.tx, err = db.Begin(true); err != nil {
		return err
	}
	defer func() { _ = s.tx.Rollback() }()

	err = pages.Salvage(from, s, func(bucket string, _ error) { s.hole = s.hole || bucket != bucketConf })
	if errors.Is(err, ErrCorrupt) || errors.Is(err, fs.ErrNotExist) {
		s.elsewhere = true
	} else if err != nil {
		return err
	}
	return s.tx.Commit()
}

func (s *pieceSalvager) Bucket(name string) (int, error) {
	s.elsewhere = s.elsewhere || (name != bucketLogs && name != bucketConf)
	return math.MaxInt32, nil
}

func (s *pieceSalvager) Leaf(bucket string, key, value []byte, _ int) error {
	if bucket != bucketLogs || len(key) != 8 {
		return nil
	}
	s.hole = false
	s.last = entryOfPiece(binary.BigEndian.Uint64(key))
	if s.last <= s.after {
		return nil
	}

	logs, err := s.tx.CreateBucketIfNotExists([]byte(bucketLogs))
	if err != nil {
		return err
	}
	s.bytes += len(value)
	if err := logs.Put(key, bytes.Clone(value)); err != nil || s.bytes < salvageStep {
		return err
	}
	s.bytes = 0
	db := s.tx.DB()
	if err := s.tx.Commit(); err != nil {
		return err
	}
	next, err := db.Begin(true)
	if err == nil {
		s.tx = next
	}
	return err
}

// read passes the entries in the copy at path to visit, up to the first that is damaged or missing.
// It reports whether that is the end of the log.
func (s *pieceSalvager) read(path string, visit func(*raft.Log) error) (whole bool, err error) {
	b, err := raftboltdb.New(raftboltdb.Options{Path: path, NoSync: true, BoltOptions: unsyncedOptions()})
	if err != nil {
		return false, disk.NoSpace(err)
	}
	defer func() { err = errors.Join(err, b.Close()) }()
	l := &LogStore{bolt: b}
	index := s.after + 1
	for entry := new(raft.Log); l.getLog(index, entry) == nil; index++ {
		if err := visit(entry); err != nil {
			return false, err
		}
	}
	return index > s.last && !s.hole, nil
}
