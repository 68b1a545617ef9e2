// Package queues implements rowlock.v1.QueueService, which manages queues with their settings, fair
// keys and holds, and rowlock.v1.QuotaService, which manages the limits that groups of queues share.
package queues
