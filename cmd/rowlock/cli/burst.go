package cli

import "github.com/rowlock/rowlock/rpc/rowlockv1"

// BurstDefault describes the default of a flag that sets the burst of a rate.
const BurstDefault = "0 is the rate's number (default: the current burst if that is lower, or else 0)"

// KeepBurst gives a new rate the burst of the rate that it replaces, if that burst is explicit and
// below the new number. The API replaces a rate as a whole, so a lower rate could otherwise start
// more tasks at once. Either rate may be nil.
func KeepBurst(rate, replaced *rowlockv1.Rate) {
	if replaced.GetBurst() < rate.GetTasks() {
		rate.Burst = replaced.GetBurst()
	}
}
