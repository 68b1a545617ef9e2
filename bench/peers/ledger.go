package main

import (
	"crypto/rand"
	"encoding/base64"
	"encoding/binary"
	"errors"
	"fmt"
	mathrand "math/rand/v2"
	"strconv"
	"strings"
	"sync/atomic"
)

const (
	payloadBytes = 200
	largeBytes   = 4096
	numberBytes  = 16
	// maxTasks is the maximum number of tasks in one measurement.
	maxTasks = 1 << 26
)

var (
	errLost      = errors.New("tasks are lost")
	errCorrupted = errors.New("tasks are duplicated or changed")
)

// ledger numbers the tasks of one queue and records which have run.
type ledger struct {
	padding    string // the text that follows the number in each payload; if empty, each payload has its own
	next       atomic.Uint64
	acked      atomic.Uint64 // acknowledged as durable
	ran        atomic.Uint64 // distinct tasks that ran
	twice      atomic.Uint64 // repeated runs
	unexpected atomic.Uint64 // tasks with an unknown or altered payload
	seen       []atomic.Uint32
	began      func(number uint64) // if not nil, called when a task first runs
}

func newLedger() *ledger {
	padding := strings.Repeat("The quick brown fox. ", payloadBytes)[:payloadBytes-numberBytes]
	return &ledger{padding: padding, seen: make([]atomic.Uint32, maxTasks/32)}
}

// newLargeLedger returns a ledger for large payloads. They are random text, because PostgreSQL compresses large values.
func newLargeLedger() *ledger {
	l := newLedger()
	var text strings.Builder
	for text.Len() < largeBytes {
		text.WriteString(rand.Text())
	}
	l.padding = text.String()[:largeBytes-numberBytes]
	return l
}

// newRandomLedger returns a ledger whose payloads all differ, so that compressing them in a backup takes realistic work.
func newRandomLedger() *ledger {
	l := newLedger()
	l.padding = ""
	return l
}

// paddingOf returns the text that follows the number in a task's payload.
func (l *ledger) paddingOf(number uint64) string {
	if l.padding != "" {
		return l.padding
	}
	random, raw := mathrand.NewPCG(number, 0), make([]byte, 0, payloadBytes)
	for len(raw) < payloadBytes*3/4 {
		raw = binary.LittleEndian.AppendUint64(raw, random.Uint64())
	}
	return base64.StdEncoding.EncodeToString(raw)[:payloadBytes-numberBytes]
}

// payload returns the payload and the number of the next task.
func (l *ledger) payload() (text string, number uint64) {
	number = l.next.Add(1) - 1
	return fmt.Sprintf("%0*d", numberBytes, number) + l.paddingOf(number), number
}

// handle records that a task ran. It is the handler of every worker.
func (l *ledger) handle(payload string) {
	number, err := strconv.ParseUint(payload[:min(len(payload), numberBytes)], 10, 64)
	if err != nil || payload[min(len(payload), numberBytes):] != l.paddingOf(number) || number >= maxTasks {
		l.unexpected.Add(1)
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

// check returns an error if a task ran twice or had an unexpected payload.
func (l *ledger) check() error {
	if twice, unexpected := l.twice.Load(), l.unexpected.Load(); twice > 0 || unexpected > 0 {
		return fmt.Errorf("%w: %d tasks ran twice, and %d had an unexpected payload", errCorrupted, twice, unexpected)
	}
	return nil
}
