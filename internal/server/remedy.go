package server

import (
	"errors"
	"fmt"
	"io/fs"
	"syscall"

	"github.com/hashicorp/raft"

	"github.com/rowlock/rowlock/internal/base/advice"
	"github.com/rowlock/rowlock/internal/manual"
	"github.com/rowlock/rowlock/store"
)

// explainDamage adds the remedy to an error that damaged files have caused. It returns other errors
// unchanged.
func (c Config) explainDamage(err error) error {
	if !store.IsDamage(err) {
		return err
	}

	dir := c.Node.DataDir
	id := c.Node.NodeID
	rebuild := fmt.Sprintf("run: rowlock cluster rebuild --data-dir %s --node-id %s --addr OTHER_MEMBER",
		advice.ShellWord(dir), advice.ShellWord(id))
	salvage := fmt.Sprintf("restore a backup, or repair it and see what is lost: rowlock check --repair --data-dir %s --node-id %s",
		advice.ShellWord(dir), advice.ShellWord(id))

	var remedy string
	members, voters := storedMembers(dir)
	switch {
	case members == 1:
		remedy = "this server has the only copy of its data, so " + salvage
	case voters > 1:
		remedy = "the other members have the data, so " + rebuild
	default: // a standby may never have received the state
		remedy = fmt.Sprintf("if another member has the data, %s; otherwise %s", rebuild, salvage)
	}
	if members > 1 && len(c.Membership.Join) == 0 {
		remedy += "; or start the member with --join, so that it can repair itself"
	}
	if errors.Is(err, syscall.EIO) {
		remedy = "the disk has failed, so repair or replace it. If the error remains: " + remedy
	}
	return fmt.Errorf("%w: %s; see %s", err, remedy, manual.DamagedMember)
}

// explainExit is like explainDamage for the error of a member that has run.
func (c Config) explainExit(err error) error {
	if errors.Is(err, fs.ErrNotExist) && store.Vanished(c.Node.DataDir) {
		return fmt.Errorf("%w: its files have vanished: if their volume was detached, attach it; see %s",
			err, manual.DamagedMember+"#its-disk-is-lost")
	}
	return c.explainDamage(err)
}

// storedMembers returns the numbers of members and voters that the state file lists, or 0 if it cannot be read.
func storedMembers(dir string) (members, voters int) {
	position, err := store.StoredPosition(dir)
	if err != nil || len(position.Configuration) == 0 {
		return 0, 0
	}
	servers := raft.DecodeConfiguration(position.Configuration).Servers
	for _, server := range servers {
		if server.Suffrage == raft.Voter {
			voters++
		}
	}
	return len(servers), voters
}
