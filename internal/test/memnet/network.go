// Package memnet is a network in memory that behaves like TCP, with faults. It blocks only on channels and timers, so it works in a
// testing/synctest bubble.
//
// This package is not for applications; see docs/reference/go-packages.md.
//
// Unlike a kernel, it has no keepalives and never gives up on a connection: a link that is cut holds its data until it heals.
package memnet

import (
	"math/rand/v2"
	"net/netip"
	"sync"
	"time"
)

// DefaultDelay is the one-way delay of a link. It is not zero, so that a request and its response take fake time.
const DefaultDelay = 200 * time.Microsecond

// Network connects hosts. Each direction between two hosts is a Link.
type Network struct {
	mu        sync.Mutex // guards the fields below, and all hosts, links, listeners and connections
	random    *rand.Rand
	hosts     int
	port      uint16 // the last one that was assigned
	links     map[[2]netip.Addr]*Link
	listeners map[netip.AddrPort]*listener
	conns     map[*conn]struct{}
}

// New returns a network without hosts. The seed determines the jitter.
func New(seed uint64) *Network {
	return &Network{
		random: rand.New(rand.NewPCG(seed, 0)), port: firstPort,
		links: map[[2]netip.Addr]*Link{}, listeners: map[netip.AddrPort]*listener{}, conns: map[*conn]struct{}{},
	}
}

// Link is the direction from one host to another.
type Link struct {
	network       *Network
	cut           bool
	filtered      bool // see Filter
	delay, jitter time.Duration
	rate          int64     // bytes per second; 0 is unlimited
	busyUntil     time.Time // when the data that was sent so far has left, at that rate
}

// Link returns the direction from one host to another. It remains valid when the hosts restart.
func (n *Network) Link(from, to *Host) *Link {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.link(from.ip, to.ip)
}

func (n *Network) link(from, to netip.Addr) *Link {
	key := [2]netip.Addr{from, to}
	if n.links[key] == nil {
		n.links[key] = &Link{network: n, delay: DefaultDelay}
	}
	return n.links[key]
}

// Cut holds back the link's data. New connections between the two hosts time out in both directions, because a handshake needs both.
func (l *Link) Cut() { l.change(func() { l.cut = true }) }

// Heal delivers the data that Cut held back.
func (l *Link) Heal() { l.change(func() { l.cut = false }) }

// Filter acts as a firewall that drops what is sent over the link to a listener. Connections that the sender has opened hold their data,
// and new ones time out, until pass is called. Connections that the receiver opens still work.
func (l *Link) Filter() (pass func()) {
	l.change(func() { l.filtered = true })
	return func() { l.change(func() { l.filtered = false }) }
}

// SetDelay delays later writes by delay plus a random part of jitter. The data of a connection stays in order.
func (l *Link) SetDelay(delay, jitter time.Duration) {
	l.change(func() { l.delay, l.jitter = delay, jitter })
}

// SetRate limits the combined rate of the link's connections, in bytes per second. Connections take turns. 0 removes the limit.
func (l *Link) SetRate(bytesPerSecond int64) { l.change(func() { l.rate = bytesPerSecond }) }

func (l *Link) change(set func()) {
	l.network.mu.Lock()
	defer l.network.mu.Unlock()
	set()
	for c := range l.network.conns {
		if c.out == l {
			c.peer.wake()
		}
	}
}

// transmit returns when size bytes that are sent now have left the sender, and when they arrive.
func (l *Link) transmit(size int) (left, arrives time.Time) {
	left = time.Now()
	if l.rate > 0 {
		if l.busyUntil.After(left) {
			left = l.busyUntil
		}
		left = left.Add(time.Duration(int64(size) * int64(time.Second) / l.rate))
		l.busyUntil = left
	}
	return left, left.Add(l.delay + time.Duration(l.network.random.Int64N(int64(l.jitter)+1)))
}
