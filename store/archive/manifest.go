package archive

import (
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"regexp"
	"strings"
	"time"

	"github.com/rowlock/rowlock/internal/base/names"
)

// An archive is a backup object: a body, which holds a state file or a range of log entries,
// followed by a JSON manifest (doc.go has the layout). The manifest says which cluster and which
// part of its history the archive holds, and how the body is stored. A reader can therefore select
// and chain archives without reading or decrypting their bodies.
//
// A cluster's history is divided into timelines: each restore starts a new one. The state time is
// the time of the replicated state, which the entries of the log carry.

// Format is the version of the container and of the manifest.
const Format = 1

// Values of Manifest.Kind.
const (
	Full = "full" // the state file at one log entry
	Log  = "log"  // a range of log entries
)

// Timeline0 is the timeline of a cluster that was never restored.
const Timeline0 = "0000000000000000"

// Values of Body.Compression and Body.Encryption.
const (
	CompressionZstd = "zstd"
	EncryptionAge   = "age"
)

// maxManifest is the size limit of a manifest in bytes, without its final newline. decodeTrailer
// therefore accepts one byte more.
const maxManifest = 1 << 20

// stateHashSize is the size of a state hash in bytes.
const stateHashSize = 8

// Manifest describes the contents of an archive. Times are in RFC 3339 format, and digests and
// hashes are lowercase hex.
type Manifest struct {
	Format    int       `json:"format"`
	Kind      string    `json:"kind"` // Full or Log
	ClusterID string    `json:"cluster_id"`
	NodeID    string    `json:"node_id,omitempty"` // the member that the data came from
	Version   string    `json:"version,omitempty"` // version of the program that wrote the archive
	Created   time.Time `json:"created"`
	// Timeline is 16 hex digits. It starts at Timeline0 and increases with each restore.
	Timeline string `json:"timeline"`

	Index        uint64    `json:"index"` // index of the last log entry that the archive covers
	Term         uint64    `json:"term"`  // term of that entry
	StateTime    time.Time `json:"state_time"`
	FeatureLevel uint32    `json:"feature_level"`
	// Epoch is the epoch of the last entry, if known. It identifies the history that the archive
	// belongs to.
	Epoch *Epoch `json:"epoch,omitempty"`

	// These fields are set for full archives.
	Hash      string  `json:"hash,omitempty"` // state hash at Index
	Agreed    *Agreed `json:"agreed,omitempty"`
	LiveTasks uint64  `json:"live_tasks,omitempty"`
	Queues    uint64  `json:"queues,omitempty"`

	// These fields are set for log archives. PrevIndex, PrevTerm and PrevSHA256 are the Index, Term
	// and Body.PlainSHA256 of the previous archive in the chain. PrevSHA256 is empty if the archive
	// directly follows a full backup.
	FirstIndex     uint64    `json:"first_index,omitempty"`
	FirstTerm      uint64    `json:"first_term,omitempty"`
	FirstStateTime time.Time `json:"first_state_time,omitzero"`
	Entries        uint64    `json:"entries,omitempty"`
	PrevIndex      uint64    `json:"prev_index,omitempty"`
	PrevTerm       uint64    `json:"prev_term,omitempty"`
	PrevSHA256     string    `json:"prev_sha256,omitempty"`
	// Rewound is the index of the last entry, in this archive or an earlier one of its chain, that
	// set the state time back. It is 0 if none did.
	Rewound uint64 `json:"rewound_index,omitempty"`

	Body Body `json:"body"`
}

// Moment returns the earliest time at which a full archive is known to be the cluster's state. This
// is normally its state time. If no command has set that yet, as in a new cluster, it is the time
// at which the archive was created.
func (m *Manifest) Moment() time.Time {
	if hasStateTime := m.StateTime.UnixMicro() > 0; hasStateTime {
		return m.StateTime
	}
	return m.Created
}

// Agreed records a successful consistency check. After the entry at Index, which is not before the
// manifest's Index, a strict majority of the voters and the member that took the backup had the
// state hash Hash.
type Agreed struct {
	Index uint64 `json:"index"`
	Hash  string `json:"hash"`
}

// Epoch is the part of the log that one leader wrote, identified by its first command. No two
// commands are equal.
type Epoch struct {
	Term       uint64 `json:"term"`
	FirstIndex uint64 `json:"first_index"` // index of the first command
	SHA256     string `json:"sha256"`      // prefix of the first command's digest
}

// Body describes how an archive's body is stored. Sizes are in bytes.
type Body struct {
	Size        int64  `json:"size"` // as stored
	SHA256      string `json:"sha256"`
	PlainSize   int64  `json:"plain_size"` // after decryption and decompression
	PlainSHA256 string `json:"plain_sha256"`
	Compression string `json:"compression"`          // CompressionZstd
	Encryption  string `json:"encryption,omitempty"` // EncryptionAge, or empty
	// RecipientsSHA256 identifies the set of recipients, the age keys that the body is encrypted
	// to. It is empty if the body is not encrypted, or was written before version 0.6.0.
	RecipientsSHA256 string `json:"recipients_sha256,omitempty"`
}

// Encrypted reports whether an age identity (a private key) is needed to read the body.
func (b Body) Encrypted() bool { return b.Encryption != "" }

var timelineForm = regexp.MustCompile(`^[0-9a-f]{16}$`)

// validClusterID restricts cluster IDs, because they are part of object names.
func validClusterID(id string) bool { return names.Valid(id, 128) && !strings.Contains(id, ".") }

// validate rejects a manifest that a Writer could not have produced.
func (m Manifest) validate() error {
	switch {
	case m.Format != Format:
		return fmt.Errorf("%w: its manifest has format %d, but this version supports %d",
			ErrFormat, m.Format, Format)
	case m.Kind != Full && m.Kind != Log:
		return damaged("manifest: kind %q is neither %q nor %q", m.Kind, Full, Log)
	case !validClusterID(m.ClusterID):
		return damaged("manifest: %q is not a cluster ID", m.ClusterID)
	case !timelineForm.MatchString(m.Timeline):
		return damaged("manifest: timeline %q isn't 16 hex digits", m.Timeline)
	case m.Kind == Log && (m.FirstIndex == 0 || m.FirstIndex > m.Index):
		return damaged("manifest: entries %d to %d", m.FirstIndex, m.Index)
	case m.Kind == Full && !isHex(m.Hash, stateHashSize):
		return damaged("manifest: state hash %q isn't 16 hex digits", m.Hash)
	}
	return m.Body.validate()
}

// validate rejects a description that is malformed, or that names an unsupported algorithm.
func (b Body) validate() error {
	switch {
	case b.Size < 0 || b.PlainSize < 0:
		return damaged("manifest: negative size of the body")
	case !isHex(b.SHA256, sha256.Size) || !isHex(b.PlainSHA256, sha256.Size):
		return damaged("manifest: a digest of the body isn't 64 hex digits")
	case b.Compression != CompressionZstd:
		return fmt.Errorf("%w: compression %q, but this version supports %q",
			ErrFormat, b.Compression, CompressionZstd)
	case b.Encrypted() && b.Encryption != EncryptionAge:
		return fmt.Errorf("%w: encryption %q, but this version supports %q",
			ErrFormat, b.Encryption, EncryptionAge)
	}
	return nil
}

// isHex reports whether s is the hex encoding of exactly size bytes.
func isHex(s string, size int) bool {
	b, err := hex.DecodeString(s)
	return err == nil && len(b) == size
}

// encodeManifest validates a manifest, and encodes it as indented JSON that ends with a newline.
func encodeManifest(m Manifest) ([]byte, error) {
	if err := m.validate(); err != nil {
		return nil, err
	}

	b, err := json.MarshalIndent(m, "", "  ")
	if err != nil {
		return nil, fmt.Errorf("encode manifest: %w", err)
	}
	if len(b) > maxManifest {
		return nil, fmt.Errorf("encode manifest: %d bytes, more than %d", len(b), maxManifest)
	}
	return append(b, '\n'), nil
}

// decodeManifest decodes and validates a manifest. It ignores fields that it does not know.
func decodeManifest(b []byte) (Manifest, error) {
	var m Manifest
	decoder := json.NewDecoder(bytes.NewReader(b))
	if err := decoder.Decode(&m); err != nil {
		return Manifest{}, damaged("manifest: %v", err)
	}
	return m, m.validate()
}

// HashText formats a state hash as it appears in manifests and messages.
func HashText(h uint64) string { return fmt.Sprintf("%016x", h) }
