// Package steps tests the examples of the guides to durable steps.
package steps
