package main

import (
	"errors"
	"io"
	"net"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"github.com/rowlock/rowlock/internal/loadgen"
)

// chunksInFlight is the number of reads that one direction of a connection can buffer. It is far more than a server writes in one round
// trip.
const chunksInFlight = 4096

// delayProxy forwards TCP connections and delays each direction by half of a round trip. Like a long cable, it delays every byte by the
// same time, however many are in flight.
type delayProxy struct {
	listener  net.Listener
	target    string
	delay     time.Duration
	forwarded atomic.Int64 // bytes, in both directions
}

// startDelayProxy listens at addr. A proxied connection stays open until the client and the target close it.
func startDelayProxy(addr, target string, rtt time.Duration) (*delayProxy, error) {
	listener, err := net.Listen("tcp", addr)
	if err != nil {
		return nil, err
	}
	p := &delayProxy{listener: listener, target: target, delay: rtt / 2}
	go func() {
		for {
			conn, err := listener.Accept()
			if err != nil {
				return
			}
			go p.serve(conn)
		}
	}()
	return p, nil
}

func (p *delayProxy) close() { _ = p.listener.Close() }

func (p *delayProxy) serve(client net.Conn) {
	defer client.Close()
	server, err := net.Dial("tcp", p.target)
	if err != nil {
		return // the client reconnects
	}
	defer server.Close()
	var directions sync.WaitGroup
	directions.Go(func() { p.forward(server, client) })
	directions.Go(func() { p.forward(client, server) })
	directions.Wait()
}

type chunk struct {
	data []byte
	due  time.Time
}

// forward copies one direction until EOF, and then closes that direction of the destination.
func (p *delayProxy) forward(to, from net.Conn) {
	chunks := make(chan chunk, chunksInFlight)
	go func() {
		defer close(chunks)
		for buffer := make([]byte, 256<<10); ; {
			n, err := from.Read(buffer)
			if err != nil {
				return
			}
			chunks <- chunk{due: time.Now().Add(p.delay), data: slices.Clone(buffer[:n])}
		}
	}()
	if err := p.deliver(to, chunks); err != nil {
		_, _ = to.Close(), from.Close()
		for range chunks { // wait for the reader to exit
		}
		return
	}
	_ = to.(*net.TCPConn).CloseWrite() // the other side may be gone
}

// deliver writes each chunk when it is due. It waits on a timerfd, because Go's timers fire up to a millisecond late in an idle process.
func (p *delayProxy) deliver(to io.Writer, chunks <-chan chunk) error {
	fd, err := unix.TimerfdCreate(unix.CLOCK_MONOTONIC, unix.TFD_NONBLOCK|unix.TFD_CLOEXEC)
	if err != nil {
		return err
	}
	timer := os.NewFile(uintptr(fd), "timerfd")
	defer timer.Close()
	var expirations [8]byte
	for c := range chunks {
		if wait := time.Until(c.due); wait > 0 {
			if err := unix.TimerfdSettime(fd, 0, &unix.ItimerSpec{Value: unix.NsecToTimespec(int64(wait))}, nil); err != nil {
				return err
			}
			if _, err := timer.Read(expirations[:]); err != nil {
				return err
			}
		}
		p.forwarded.Add(int64(len(c.data)))
		if _, err := to.Write(c.data); err != nil {
			return err
		}
	}
	return nil
}

// dialEcho connects to an echo server behind a new proxy.
func dialEcho(rtt time.Duration) (conn net.Conn, stop func(), err error) {
	echo, err := net.Listen("tcp", address(0))
	if err != nil {
		return nil, nil, err
	}
	go func() {
		if conn, err := echo.Accept(); err == nil {
			_, _ = io.Copy(conn, conn) // until the caller closes
			_ = conn.Close()
		}
	}()
	p, err := startDelayProxy(address(0), echo.Addr().String(), rtt)
	if err != nil {
		return nil, nil, errors.Join(err, echo.Close())
	}
	if conn, err = net.Dial("tcp", p.listener.Addr().String()); err != nil {
		p.close()
		return nil, nil, errors.Join(err, echo.Close())
	}
	return conn, func() { _, _ = conn.Close(), echo.Close(); p.close() }, nil
}

// ping returns the times of n round trips through a proxy.
func ping(rtt time.Duration, n int) ([]time.Duration, error) {
	conn, stop, err := dialEcho(rtt)
	if err != nil {
		return nil, err
	}
	defer stop()
	times, message := make([]time.Duration, n), []byte{0}
	for i := range times {
		start := time.Now()
		if _, err := conn.Write(message); err != nil {
			return nil, err
		}
		if _, err := conn.Read(message); err != nil {
			return nil, err
		}
		times[i] = time.Since(start)
	}
	return times, nil
}

// measureRTT returns the median round trip through a proxy, in milliseconds.
func measureRTT(rtt time.Duration) (float64, error) {
	times, err := ping(rtt, 21)
	if err != nil {
		return 0, err
	}
	return loadgen.PercentilesOf(times).P50, nil
}
