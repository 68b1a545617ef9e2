// Package migration tests task migration from other schedulers, using their real servers and clients. Run it with `make moving-test`. It
// belongs to the comparison module, which already depends on those schedulers.
package migration
