package backup

import (
	"context"
	"crypto/ed25519"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	"filippo.io/age"

	"github.com/rowlock/rowlock/internal/base/bucket"
	"github.com/rowlock/rowlock/store/archive"
)

// ErrWeaker means that a writer lacks a kind of key that the destination records.
var ErrWeaker = errors.New("the destination requires more protection")

// Protection is a destination's record of the public keys that protect one cluster's archives.
// Anyone who can write to the destination can change the record, so only a command that has no keys
// of its own takes keys from it.
//
// Only servers write the record, even if they have no keys. A manual backup therefore changes
// nothing for other writers.
type Protection struct {
	Recipients []string          `json:"recipients,omitempty"`
	Signer     ed25519.PublicKey `json:"signer,omitempty"`

	// readProtection sets these fields.
	parsed  []age.Recipient
	damaged bool
}

// maxProtection is the maximum size of a record, in bytes.
const maxProtection = 1 << 20

func protectionName(cluster string) string { return cluster + "/keys.json" }

// ProtectionOf returns the public keys of the options. For each kind of key, the first options that
// have one apply.
func ProtectionOf(options ...archive.Options) (p Protection) {
	for _, o := range slices.Backward(options) {
		if o.Signer != nil {
			p.Signer = o.Keys().Verify
		}
		if len(o.Recipients) > 0 {
			p.Recipients = o.PublicKeys()
		}
	}
	return p
}

// serverFlags maps the results of lacks to the flags of a server.
var serverFlags = map[string]string{"sign-key": "--backup-sign-key", "recipients-file": "--backup-recipients-file"}

// Admit returns ErrWeaker if a server with the keys p must not write to b. Otherwise, if record is
// set, p replaces the record. A record that cannot be read or written only causes a warning.
func (p Protection) Admit(ctx context.Context, b bucket.Bucket, cluster string, record bool, warn func(error)) error {
	recorded, err := readProtection(ctx, b, cluster, warn)
	if err != nil {
		return err
	}
	if flag := p.lacks(recorded); flag != "" {
		return fmt.Errorf("%w: set %s, or delete %s", ErrWeaker, serverFlags[flag], protectionName(cluster))
	}
	if record && !p.equal(recorded) {
		if err := writeJSON(ctx, b, protectionName(cluster), p); err != nil {
			warn(fmt.Errorf("cannot record the keys: %w", err))
		}
	}
	return nil
}

// Protect returns ErrWeaker if a command with the options o must not write to b. If o has no keys,
// it receives the recorded recipients, and a warning names them. If the record is damaged, its keys
// are unknown, so o must have both recipients and a signer.
func Protect(ctx context.Context, b bucket.Bucket, cluster string, o *archive.Options, warn func(error)) error {
	recorded, err := readProtection(ctx, b, cluster, warn)
	if err != nil || recorded == nil {
		return err
	}
	if keyless := len(o.Recipients) == 0 && o.Signer == nil; keyless && len(recorded.Signer) == 0 && len(recorded.parsed) > 0 {
		o.Recipients = recorded.parsed
		warn(fmt.Errorf("no keys were given, so encrypting to the recipients recorded in %s/%s: %s",
			b, protectionName(cluster), strings.Join(o.PublicKeys(), ", ")))
	}
	p := ProtectionOf(*o)
	if recorded.damaged && (len(p.Recipients) == 0 || len(p.Signer) == 0) {
		return fmt.Errorf("%w: %s is damaged: delete it, or pass --recipients-file and --sign-key", ErrWeaker, protectionName(cluster))
	}
	if flag := p.lacks(recorded); flag != "" {
		return fmt.Errorf("%w: pass --%s, or use another destination", ErrWeaker, flag)
	}
	return nil
}

// ErrOtherKeys means that a backup would replace one that has other keys.
var ErrOtherKeys = errors.New("a backup of the same state exists with other keys")

// CheckReplacement returns ErrOtherKeys if a command's backup would replace one whose owner could
// then no longer decrypt or verify it. A backup is named after its log index, which an idle cluster
// does not advance. The servers' recorded keys may replace any backup.
func CheckReplacement(ctx context.Context, b bucket.Bucket, name archive.Name, o archive.Options) error {
	old := Entry{Name: name.String()}
	if err := old.read(ctx, b, archive.Keys{}); err != nil || old.Err != nil {
		return nil //nolint:nilerr // there is none, or the credentials can only write
	}
	p := ProtectionOf(o)
	body := old.Manifest.Body
	known := !body.Encrypted() || body.RecipientsSHA256 != ""
	locksOut := len(o.Recipients) > 0 && known && !o.SameRecipients(body)
	if !locksOut && (old.Signer == "" || old.Signer == archive.KeyText(p.Signer)) {
		return nil
	}
	recorded, err := readProtection(ctx, b, name.ClusterID, func(error) {}) // Protect has warned
	if err != nil || p.equal(recorded) {
		return err
	}
	return fmt.Errorf("%w: use another destination, or delete %s/%s", ErrOtherKeys, b, name)
}

// equal reports whether recorded has the keys p. recorded may be nil.
func (p Protection) equal(recorded *Protection) bool {
	return recorded != nil && slices.Equal(p.Recipients, recorded.Recipients) && p.Signer.Equal(recorded.Signer)
}

// lacks returns the flag for a kind of key that only recorded has, or "" if there is none. recorded
// may be nil.
func (p Protection) lacks(recorded *Protection) string {
	switch {
	case recorded == nil:
	case len(p.Signer) == 0 && len(recorded.Signer) > 0:
		return "sign-key"
	case len(p.Recipients) == 0 && len(recorded.Recipients) > 0:
		return "recipients-file"
	}
	return ""
}

// readProtection returns a cluster's record, or nil if there is none. A record that is damaged, or
// that the credentials cannot read, counts as one without keys, so that one file cannot stop a
// server's backups.
func readProtection(ctx context.Context, b bucket.Bucket, cluster string, warn func(error)) (*Protection, error) {
	var p Protection
	text, err := readUpTo(ctx, b, protectionName(cluster), maxProtection)
	switch {
	case errors.Is(err, bucket.ErrNotFound):
		return nil, nil // The destination has no record.
	case err == nil:
		if err = json.Unmarshal(text, &p); err == nil && len(p.Recipients) > 0 {
			p.parsed, err = age.ParseRecipients(strings.NewReader(strings.Join(p.Recipients, "\n")))
		}
		p.damaged = err != nil
	case !errors.Is(err, bucket.ErrUnreadable) && !errors.Is(err, bucket.ErrRefused):
		return nil, fmt.Errorf("read the destination's keys: %w", err)
	}
	if err != nil {
		warn(fmt.Errorf("cannot read the recorded keys in %s: %w", protectionName(cluster), err))
		p = Protection{damaged: p.damaged}
	}
	return &p, nil
}
