package outbox

import "time"

// Stats is what a relay knows about its table.
type Stats struct {
	// Table is the table's name.
	Table string
	// Waiting is the number of rows without an error. The rows that the relay has yet to read are
	// estimated from their positions.
	Waiting int
	// Rejected is the number of rows with an error, whether or not they are retried.
	Rejected int
	// OldestSeen is when the relay first saw its oldest row, which may be a rejected one. It is
	// zero if the table is empty.
	OldestSeen time.Time
	// LastRead is when the relay last read the table. While it is zero, the figures are unknown.
	LastRead time.Time
}
