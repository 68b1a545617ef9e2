// Package metrics exports Prometheus metrics about API requests, and about the queues, kinds,
// schedules, bulk operations and limits in the replicated state.
//
// The size of a scrape does not grow with the state. Only a limited number of queues, kinds and
// schedules get their own label, and the rest are summed under the label _other.
package metrics
