// Package queues is a service.
package queues
