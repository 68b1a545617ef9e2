// Package client violates rules only in its test.
package client
