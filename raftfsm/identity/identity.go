// Package identity defines and generates the IDs of clusters and members. Package store persists a
// member's identity.
//
// This package is not for applications; see docs/reference/go-packages.md.
package identity

import (
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"strings"

	"github.com/hashicorp/raft"

	"github.com/rowlock/rowlock/internal/base/names"
	"github.com/rowlock/rowlock/store"
)

// ErrOtherNode means that a data directory was created with a different node ID or for a different
// cluster.
var ErrOtherNode = errors.New("the data directory belongs to another member")

// ValidNodeID reports whether name is a valid node ID.
func ValidNodeID(name string) bool { return names.Valid(name, 64) }

// NewClusterID returns a random cluster ID.
func NewClusterID() (string, error) { return randomName(16) }

// NewIncarnation returns a random ID that distinguishes a member from earlier members with the same
// node ID.
func NewIncarnation() (string, error) { return randomName(4) }

func randomName(bytes int) (string, error) {
	b := make([]byte, bytes)
	if _, err := rand.Read(b); err != nil {
		return "", fmt.Errorf("generate an ID: %w", err)
	}
	return hex.EncodeToString(b), nil
}

// ServerID returns a member's Raft server ID. It includes the incarnation, so it changes when the
// data directory is wiped.
func ServerID(id store.Identity) raft.ServerID {
	return raft.ServerID(id.NodeID + "~" + id.Incarnation)
}

// NodeOf returns the node ID part of a server ID.
func NodeOf(id raft.ServerID) string {
	node, _, _ := strings.Cut(string(id), "~")
	return node
}
