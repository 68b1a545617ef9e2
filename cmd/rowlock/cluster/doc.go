// Package cluster implements 'rowlock cluster', which inspects and changes membership, and recovers
// damaged members and clusters. Package raftfsm/offline changes the files of stopped members.
//
// This package is not for applications; see docs/reference/go-packages.md.
package cluster
