// Package backup implements 'rowlock backup' and the server flags for scheduled backups and log
// archiving. Package internal/backup saves, finds, verifies and prunes the backups.
//
// This package is not for applications; see docs/reference/go-packages.md.
package backup
