package store

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math/bits"

	"github.com/hashicorp/raft"

	"github.com/rowlock/rowlock/store/disk"
)

// Identity identifies the member that owns a data directory. A wiped directory gets a new
// incarnation, which makes it a new member.
type Identity struct {
	NodeID      string `json:"node_id"`
	Incarnation string `json:"incarnation"`
	ClusterID   string `json:"cluster_id,omitempty"` // empty until the member joins or bootstraps a cluster
	Standby     bool   `json:"standby,omitempty"`    // whether the member asks to remain a standby
}

// identityFile is the on-disk form of Identity.
type identityFile struct {
	Format int `json:"format"`
	Identity
	Checksum string `json:"checksum"`
}

// checksum returns the checksum of id. Without it, a damaged ID would look like the valid identity
// of another member.
func (id Identity) checksum() string {
	text := fmt.Sprintf("%q %q %q %t", id.NodeID, id.Incarnation, id.ClusterID, id.Standby)
	return fmt.Sprintf("%08x", checksum(nil, []byte(text)))
}

// isNewer reports whether f has a later format. The checksum does not cover the format, so a file
// that is valid apart from one bit of that number is damaged. A later format must therefore
// compute its checksum differently.
func (f *identityFile) isNewer() bool {
	flipped := bits.OnesCount(uint(f.Format^identityFormat)) == 1 && f.Checksum == f.checksum()
	return f.Format > identityFormat && !flipped
}

const (
	identityFormat = 1
	maxIdentity    = 4096 // bytes
)

// LoadIdentity reads the identity in dir. It reports false if the directory has none yet.
func LoadIdentity(dir string) (Identity, bool, error) {
	path := Dir(dir).Identity()
	f, err := disk.OpenUncached(path) // for scrubs
	if errors.Is(err, fs.ErrNotExist) {
		return Identity{}, false, nil
	}
	if err != nil {
		return Identity{}, false, fmt.Errorf("read identity: %w", err)
	}
	defer f.Close()
	b, err := io.ReadAll(io.NewSectionReader(f, 0, maxIdentity+1))
	if err != nil {
		return Identity{}, false, fmt.Errorf("read identity: %w", err)
	}
	id, err := decodeIdentity(b)
	if err != nil {
		return Identity{}, false, fmt.Errorf("%s: %w", path, err)
	}
	return id, true, nil
}

// IsOnlyMember reports whether the files of a stopped member show that its cluster has no other.
func IsOnlyMember(dir string) bool {
	configuration, err := lastConfiguration(dir)
	return err == nil && len(configuration) > 0 && len(raft.DecodeConfiguration(configuration).Servers) == 1
}

// lastConfiguration returns the newest Raft configuration in the log or the state file.
func lastConfiguration(dir string) (_ []byte, err error) {
	release, err := Hold(dir)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, release()) }()

	position, err := StoredPosition(dir)
	if err != nil {
		return nil, err
	}
	log, err := readLogFiles(Dir(dir))
	if log != nil {
		defer func() { err = errors.Join(err, log.closeFiles()) }()
	}
	if errors.Is(err, fs.ErrNotExist) { // as after a restore
		return position.Configuration, nil
	}
	if err != nil {
		return nil, err
	}

	index, err := log.LastIndex()
	for ; err == nil && index > position.Index; index-- {
		var entry raft.Log
		if err = log.GetLog(index, &entry); entry.Type == raft.LogConfiguration {
			return entry.Data, err
		}
	}
	return position.Configuration, err
}

// SaveIdentity durably writes the identity in dir. The caller must hold the directory's lock, for
// example through an open Store.
func SaveIdentity(dir string, id Identity) error {
	b, err := encodeIdentity(id)
	if err != nil {
		return err
	}
	return disk.WriteDurably(Dir(dir).Identity(), b)
}

func encodeIdentity(id Identity) ([]byte, error) {
	b, err := json.MarshalIndent(identityFile{identityFormat, id, id.checksum()}, "", "  ")
	if err != nil {
		return nil, fmt.Errorf("encode identity: %w", err)
	}
	b = append(b, '\n')
	if _, err := decodeIdentity(b); err != nil {
		return nil, fmt.Errorf("identity %+v cannot be stored: %w", id, err)
	}
	return b, nil
}

func decodeIdentity(b []byte) (Identity, error) {
	if len(b) > maxIdentity {
		return Identity{}, fmt.Errorf("%w: identity of more than %d bytes", ErrCorrupt, maxIdentity)
	}
	var f identityFile
	d := json.NewDecoder(bytes.NewReader(b))
	err := d.Decode(&f) // decodes the other fields even if one has the wrong type
	if f.isNewer() {
		return Identity{}, fmt.Errorf("%w: identity has format %d, but this version supports %d", ErrFormat, f.Format, identityFormat)
	}
	if err != nil {
		return Identity{}, fmt.Errorf("%w: identity: %w", ErrCorrupt, err)
	}
	if _, err := d.Token(); !errors.Is(err, io.EOF) {
		return Identity{}, fmt.Errorf("%w: identity: unexpected trailing data", ErrCorrupt)
	}
	if f.Format != identityFormat {
		return Identity{}, fmt.Errorf("%w: identity: its format is damaged", ErrCorrupt)
	}
	if f.NodeID == "" || f.Incarnation == "" {
		return Identity{}, fmt.Errorf("%w: identity without node_id or incarnation", ErrCorrupt)
	}
	if f.Checksum != f.Identity.checksum() {
		return Identity{}, fmt.Errorf("%w: identity: checksum doesn't match", ErrCorrupt)
	}
	return f.Identity, nil
}
