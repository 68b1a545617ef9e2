package main

import (
	"errors"
	"io"
	"net"
	"time"

	"github.com/rowlock/rowlock/internal/loadgen"
	"github.com/rowlock/rowlock/internal/test/faultproxy"
)

// startDelayProxy listens at addr, and delays each direction by half of the round trip.
func startDelayProxy(addr, target string, rtt time.Duration) (*faultproxy.Proxy, error) {
	p, err := faultproxy.Start(addr, target)
	if err != nil {
		return nil, err
	}
	p.Requests.SetDelay(rtt / 2)
	p.Responses.SetDelay(rtt / 2)
	return p, nil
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
	if conn, err = net.Dial("tcp", p.Addr()); err != nil {
		p.Close()
		return nil, nil, errors.Join(err, echo.Close())
	}
	return conn, func() { _, _ = conn.Close(), echo.Close(); p.Close() }, nil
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
