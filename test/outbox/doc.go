// Package outbox tests package client/outbox/relay with an embedded server and real drivers for SQLite and PostgreSQL.
package outbox
