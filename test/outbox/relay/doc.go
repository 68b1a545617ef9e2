// Package relay runs the example of package client/outbox/relay with a SQLite driver.
package relay
