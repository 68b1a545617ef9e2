// Package embedded implements the root package, which documents the behavior: it runs a single
// member inside a program, or joins the member that another process runs in the same directory.
//
// The tests use the root package's API, as programs do.
package embedded
