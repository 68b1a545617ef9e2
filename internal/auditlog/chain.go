package auditlog

import (
	"bufio"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"os"

	"github.com/rowlock/rowlock/internal/render"
	"github.com/rowlock/rowlock/task"
)

// Chain verifies each record against the hash of its predecessor.
type Chain struct {
	last  []task.AuditRecord // the last verified record; empty before the first
	first uint64
	count int
	known bool // whether Begin has supplied the hash that precedes the first record
	hash  [32]byte

	kept []byte         // the hashes of the kept records that precede the chain
	seal task.AuditSeal // the newest one that names the first record of the chain
}

// Begin sets the hash that precedes the first record.
func (c *Chain) Begin(hash []byte) {
	c.known = true
	copy(c.hash[:], hash)
}

// Add verifies the next records.
func (c *Chain) Add(list ...render.AuditRecord) error {
	for i := range list {
		r, err := list[i].Recorded()
		if err != nil {
			return err
		}
		if c.count == 0 && r.Kept {
			if err := task.VerifyAudit(r.PreviousHash, []task.AuditRecord{r}); err != nil {
				return err
			}
			c.kept = append(c.kept, r.Hash[:]...)
			continue
		}
		if c.count == 0 {
			c.first = r.Sequence
		}
		if seal, ok := r.Seal(); ok && seal.Before == c.first {
			c.seal = seal
		}
		if c.count > 0 || c.known {
			if n := len(c.last); n > 0 && r.Sequence != c.last[0].Sequence+1 {
				return fmt.Errorf("record %d follows record %d: the records in between are missing", r.Sequence, c.last[0].Sequence)
			}
			if err := task.VerifyAudit(c.hash, []task.AuditRecord{r}); err != nil {
				return err
			}
		}
		c.hash = r.Hash
		c.last = []task.AuditRecord{r}
		c.count++
	}
	return nil
}

// AddFile verifies the records of a file. It skips a record that repeats the previous one, as where
// two files overlap.
func (c *Chain) AddFile(name string) error {
	f, err := os.Open(name)
	if err != nil {
		return err
	}
	defer f.Close()
	lines := bufio.NewScanner(f)
	lines.Buffer(nil, 1<<20)
	for number := 1; lines.Scan(); number++ {
		var r render.AuditRecord
		if err := json.Unmarshal(lines.Bytes(), &r); err != nil {
			return fmt.Errorf("line %d: %w", number, err)
		}
		if len(c.last) > 0 && r.Sequence == c.last[0].Sequence && r.Hash == hex.EncodeToString(c.hash[:]) {
			continue
		}
		if err := c.Add(r); err != nil {
			return fmt.Errorf("line %d: %w", number, err)
		}
	}
	return lines.Err()
}

// End verifies the kept records against their seal. Without any, it requires a seal to agree only
// if Begin was called, because a server's audit file has the seals but not the kept records.
func (c *Chain) End() error {
	switch {
	case c.Kept() == 0 && (!c.known || c.seal.Count == 0):
		return nil
	case c.seal.Before == 0:
		return fmt.Errorf("no record accounts for the gap before record %d: records are missing", c.first)
	case c.seal.Digest != sha256.Sum256(c.kept):
		return fmt.Errorf("the %d records before record %d are not the %d that the cluster kept: records were modified or removed",
			c.Kept(), c.first, c.seal.Count)
	}
	return nil
}

// Kept returns the number of records that precede the chain.
func (c *Chain) Kept() uint64 { return uint64(len(c.kept) / sha256.Size) }

// Verified returns the sequence number of the first record of the chain and the number of its
// records.
func (c *Chain) Verified() (first, count uint64) { return c.first, uint64(c.count) }
