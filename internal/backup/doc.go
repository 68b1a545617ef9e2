// Package backup saves, verifies and prunes the backups at a destination. Package archive defines
// the container format, package bucket stores it, and the members provide the contents.
package backup
