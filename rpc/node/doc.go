// Package node defines the interfaces that the API requires from a member, and proposes commands
// through them.
//
// This package is not for applications; see docs/reference/go-packages.md.
//
// A write request reads the state before it proposes. Submit and Propose bind the proposal to the
// timeline on which the request began (BeginCall), so that it is refused if a restore happens in
// between.
package node
