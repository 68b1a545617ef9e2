// Package statehash maintains a hash of a set of records while they change. The hash is the sum of
// the records' own hashes, so their order does not matter, and updating it takes time proportional
// to the number of changed records. Members compare it, so its functions must never change.
package statehash

import (
	"github.com/cespare/xxhash/v2"
	"github.com/rowlock/rowlock/task/internal/container"
)

// Of returns the hash of the record with an ID and an encoding.
func Of(id uint64, encoded []byte) uint64 { return Mix(xxhash.Sum64(encoded) ^ Mix(id)) }

// Mix is the finalizer of SplitMix64 (Steele, Lea, Flood: "Fast splittable pseudorandom number
// generators", 2014).
func Mix(x uint64) uint64 {
	x += 0x9e3779b97f4a7c15
	x = (x ^ x>>30) * 0xbf58476d1ce4e5b9
	x = (x ^ x>>27) * 0x94d049bb133111eb
	return x ^ x>>31
}

// Part is the state that a Sum keeps in each record. A record embeds it.
type Part struct {
	hash  uint64 // as of the last hashing
	stale bool   // changed since the last hashing
	gone  bool
}

func (p *Part) part() *Part { return p }

// Record is a record that embeds a Part. S is the state to which it belongs.
type Record[S any] interface {
	part() *Part
	// HashNow computes the record's current hash.
	HashNow(state S) uint64
}

// Cached returns the hash with which a record counts in Sum.Cached, and whether the record has not
// changed since.
func Cached(record interface{ part() *Part }) (hash uint64, current bool) {
	p := record.part()
	return p.hash, !p.stale
}

// Sum is the sum of the hashes of all records of one kind. The zero value has no records.
//
// Invariant: sum is the total of the records' cached hashes, and stale has each record that has
// changed since its hash was cached, once.
type Sum[S any] struct {
	sum   uint64
	stale container.Series[Record[S]] // in the order in which they changed
}

// Changed marks a record for rehashing. It must be called for every new record and every change.
func (s *Sum[S]) Changed(record Record[S]) {
	if p := record.part(); !p.stale {
		p.stale = true
		s.stale.Push(record)
	}
}

// Drop removes a deleted record from the sum.
func (s *Sum[S]) Drop(record Record[S]) {
	p := record.part()
	s.sum -= p.hash
	p.hash = 0
	p.gone = true
}

// Stale returns the number of records that wait to be rehashed.
func (s *Sum[S]) Stale() int { return s.stale.Len() }

// Cached returns the sum without rehashing the stale records.
func (s *Sum[S]) Cached() uint64 { return s.sum }

// Total rehashes all stale records and returns the sum.
func (s *Sum[S]) Total(state S) uint64 {
	for s.Stale() > 0 {
		s.RehashOldest(state)
	}
	return s.sum
}

// RehashOldest rehashes the record that has been stale longest. There must be one.
func (s *Sum[S]) RehashOldest(state S) {
	record := *s.stale.At(0)
	s.stale.Shift()
	p := record.part()
	p.stale = false
	if p.gone {
		return
	}

	hash := record.HashNow(state)
	s.sum += hash - p.hash
	p.hash = hash
}
