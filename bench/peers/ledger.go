package main

import (
	"crypto/rand"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"sync/atomic"
)

const (
	payloadBytes = 200
	largeBytes   = 4096
	numberBytes  = 16
	// maxTasks of one measurement.
	maxTasks = 1 << 26
)

var (
	errLost      = errors.New("tasks are lost")
	errCorrupted = errors.New("tasks are duplicated or changed")
)

// ledger numbers the tasks of one queue, and notes which have run.
type ledger struct {
	filling string // follows the number in a payload
	next    atomic.Uint64
	acked   atomic.Uint64 // acknowledged as durable
	ran     atomic.Uint64 // each counts once
	twice   atomic.Uint64 // ran again
	alien   atomic.Uint64 // not ours, or not whole
	seen    []atomic.Uint32
	began   func(number uint64) // nil, or told about each that runs for the first time
}

func newLedger() *ledger {
	filling := strings.Repeat("The quick brown fox. ", payloadBytes)[:payloadBytes-numberBytes]
	return &ledger{filling: filling, seen: make([]atomic.Uint32, maxTasks/32)}
}

// newLargeLedger has payloads of random text, because PostgreSQL compresses large values.
func newLargeLedger() *ledger {
	l := newLedger()
	var text strings.Builder
	for text.Len() < largeBytes {
		text.WriteString(rand.Text())
	}
	l.filling = text.String()[:largeBytes-numberBytes]
	return l
}

// payload makes the next task's.
func (l *ledger) payload() (text string, number uint64) {
	number = l.next.Add(1) - 1
	return fmt.Sprintf("%0*d", numberBytes, number) + l.filling, number
}

// handle is what the workers do.
func (l *ledger) handle(payload string) {
	number, err := strconv.ParseUint(payload[:min(len(payload), numberBytes)], 10, 64)
	if err != nil || payload[min(len(payload), numberBytes):] != l.filling || number >= maxTasks {
		l.alien.Add(1)
		return
	}
	bit := uint32(1) << (number % 32)
	if l.seen[number/32].Or(bit)&bit != 0 {
		l.twice.Add(1)
		return
	}
	l.ran.Add(1)
	if l.began != nil {
		l.began(number)
	}
}

// check finds what shouldn't have happened so far.
func (l *ledger) check() error {
	if twice, alien := l.twice.Load(), l.alien.Load(); twice > 0 || alien > 0 {
		return fmt.Errorf("%w: %d tasks ran twice, and %d had another payload than was enqueued", errCorrupted, twice, alien)
	}
	return nil
}
