// Package handlers tests the manual's examples of workers, retries, timeouts, cancellation, middleware and tests.
package handlers
