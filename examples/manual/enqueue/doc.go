// Package enqueue tests the manual's examples of enqueueing tasks and following them.
package enqueue
