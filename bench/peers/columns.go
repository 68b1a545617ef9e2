package main

import (
	"fmt"
	"time"
)

// column describes one measurement in the tables.
type column struct {
	name  string
	short string // the name in charts and errors
	lower bool   // if true, the value is in milliseconds and lower is better; otherwise it is a rate
	// context marks a value that helps to interpret the others, and is not compared.
	context bool
	trips   bool          // the unit is round trips
	rtt     time.Duration // the round-trip time between members
}

var (
	enqueueOne   = column{name: "enqueue, 1 caller", short: "Enqueue, 1 caller"}
	enqueueMany  = column{name: fmt.Sprintf("%d callers", manyCallers), short: fmt.Sprintf("Enqueue, %d callers, one client", manyCallers)}
	enqueueBatch = column{name: "batched", short: "Enqueue, batched"}
	drained      = column{name: "drain", short: "Drain a backlog"}
	lifecycle    = column{
		name:  fmt.Sprintf("produce and consume, %d callers", lifecycleCallers),
		short: fmt.Sprintf("Produce and consume, %d callers", lifecycleCallers),
	}
	pickupP50   = column{name: fmt.Sprintf("pick-up at %d/s, p50", pickupRate), short: "Pick-up, p50", lower: true}
	pickupP99   = column{name: "p99", short: "Pick-up, p99", lower: true}
	baseColumns = []column{enqueueOne, enqueueMany, enqueueBatch, drained, lifecycle, pickupP50, pickupP99}

	ownConnections = column{name: fmt.Sprintf("%d connections", manyCallers), short: fmt.Sprintf("Enqueue, %d connections", manyCallers)}
	largePayloads  = column{name: "4 KiB, one client", short: "Enqueue, 4 KiB payloads, one client"}
	tlsShared      = column{name: "TLS, one client", short: "Enqueue with TLS, one client"}
	tlsConnections = column{name: "TLS, " + ownConnections.name, short: "Enqueue with TLS, " + ownConnections.name}
	httpOne        = column{name: "HTTP, 1 caller", short: "Enqueue over HTTP, 1 caller"}
	httpMany       = column{name: "HTTP, " + ownConnections.name, short: "Enqueue over HTTP, " + ownConnections.name}
	clientColumns  = []column{ownConnections, largePayloads, tlsShared, tlsConnections, httpOne, httpMany}

	roundTrip   = column{name: "measured round trip", short: "Round trip", lower: true, context: true}
	pickupTrips = column{name: "in round trips", short: "Pick-up in round trips", context: true, trips: true}
)

// at returns the column for members with a delay between them.
func (c column) at(rtt time.Duration) column {
	c.rtt = rtt
	return c
}

func delayedColumns(rtt time.Duration) (columns []column) {
	for _, c := range []column{roundTrip, enqueueOne, enqueueMany, enqueueBatch, pickupP50, pickupTrips} {
		columns = append(columns, c.at(rtt))
	}
	return columns
}

// figures holds the results of one job in one round. Measurements that the peer does not support are absent.
type figures map[column]float64
