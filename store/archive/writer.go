package archive

import (
	"crypto/ed25519"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"hash"
	"io"
	"slices"
	"strings"

	"filippo.io/age"
	"github.com/klauspost/compress/zstd"
)

// Options configures a Writer.
type Options struct {
	Recipients []age.Recipient    // who can decrypt the body; if empty, it is not encrypted
	Signer     ed25519.PrivateKey // signs the manifest; may be nil
	Level      int                // zstd level, from 1 (fastest, the default) to 4 (smallest)
	// Trusted lists the other keys that may have signed the existing archives, such as the one that
	// Signer replaces. A writer with a Signer continues an archived log only if it accepts the
	// log's signatures.
	Trusted []ed25519.PublicKey
}

// Keys returns Keys that require the signature of o.Signer or of one of o.Trusted, if there is a
// Signer. They contain no identities.
func (o Options) Keys() (k Keys) {
	if o.Signer != nil {
		k.Verify, _ = o.Signer.Public().(ed25519.PublicKey)
		k.Trusted = o.Trusted
	}
	return k
}

// PublicKeys returns the recipients as text. A recipient without a public key, such as a
// passphrase, is represented by its type.
func (o Options) PublicKeys() (keys []string) {
	for _, r := range o.Recipients {
		if key, ok := r.(fmt.Stringer); ok {
			keys = append(keys, key.String())
		} else {
			keys = append(keys, fmt.Sprintf("%T", r))
		}
	}
	return keys
}

// SameRecipients reports whether b is known to be encrypted to exactly o's recipients, in any
// order, or whether neither has any.
func (o Options) SameRecipients(b Body) bool {
	return b.Encrypted() == (len(o.Recipients) > 0) && b.RecipientsSHA256 == o.recipientsDigest()
}

// recipientsDigest returns the value of Body.RecipientsSHA256.
func (o Options) recipientsDigest() string {
	if len(o.Recipients) == 0 {
		return ""
	}
	keys := o.PublicKeys()
	slices.Sort(keys)
	sum := sha256.Sum256([]byte(strings.Join(slices.Compact(keys), "\n")))
	return hex.EncodeToString(sum[:])
}

// Writer writes one archive. It starts no goroutines, so it can be abandoned without Close. Open
// rejects the incomplete output.
type Writer struct {
	out        io.Writer // the destination
	signer     ed25519.PrivateKey
	age        io.WriteCloser // nil if the body is not encrypted
	zstd       encoder
	body       *digester // digest of the stored body
	plain      *digester
	recipients string // their digest
	err        error  // first error, returned by all later writes
}

// digester counts and hashes the bytes that are written through it.
type digester struct {
	to  io.Writer
	sum hash.Hash
	n   int64
}

func newDigester(to io.Writer) *digester { return &digester{to: to, sum: sha256.New()} }

func (d *digester) Write(b []byte) (int, error) {
	n, err := d.to.Write(b)
	d.sum.Write(b[:n])
	d.n += int64(n)
	return n, err
}

func (d *digester) hex() string { return hex.EncodeToString(d.sum.Sum(nil)) }

// Create returns a Writer that writes an archive to w.
func Create(w io.Writer, o Options) (*Writer, error) {
	if o.Level == 0 {
		o.Level = int(zstd.SpeedFastest)
	}
	if o.Level < int(zstd.SpeedFastest) || o.Level > int(zstd.SpeedBestCompression) {
		return nil, fmt.Errorf("create archive: compression level %d isn't between 1 and 4", o.Level)
	}
	if o.Signer != nil && len(o.Signer) != ed25519.PrivateKeySize {
		return nil, errors.New("create archive: the signing key isn't an Ed25519 private key")
	}
	if _, err := io.WriteString(w, magicLine); err != nil {
		return nil, fmt.Errorf("create archive: %w", err)
	}
	a := &Writer{out: w, signer: o.Signer, body: newDigester(w), recipients: o.recipientsDigest()}
	var to io.Writer = a.body
	if len(o.Recipients) > 0 {
		var err error
		if a.age, err = age.Encrypt(a.body, o.Recipients...); err != nil {
			return nil, fmt.Errorf("create archive: encrypt: %w", err)
		}
		to = a.age
	}
	var err error
	if a.zstd, err = newEncoder(to, zstd.EncoderLevel(o.Level)); err != nil {
		return nil, fmt.Errorf("create archive: %w", err)
	}
	a.plain = newDigester(a.zstd)
	return a, nil
}

// Write appends to the body.
func (a *Writer) Write(plain []byte) (int, error) {
	if a.err != nil {
		return 0, a.err
	}
	n, err := a.plain.Write(plain)
	a.err = err
	return n, err
}

// Close completes the archive by writing the manifest and trailer. It returns the manifest as
// written, with Format and Body filled in. It does not close the underlying writer. After an error,
// the output is not a valid archive.
func (a *Writer) Close(m Manifest) (Manifest, error) {
	m, err := a.finish(m)
	if err != nil {
		a.err = err
		return Manifest{}, err
	}
	a.err = errors.New("archive is closed")
	return m, nil
}

func (a *Writer) finish(m Manifest) (Manifest, error) {
	if a.err != nil {
		return m, a.err
	}
	if err := a.zstd.finish(); err != nil {
		return m, err
	}
	m.Format = Format
	m.Body = Body{PlainSize: a.plain.n, PlainSHA256: a.plain.hex(), Compression: CompressionZstd}
	if a.age != nil {
		m.Body.Encryption = EncryptionAge
		m.Body.RecipientsSHA256 = a.recipients
		if err := a.age.Close(); err != nil {
			return m, err
		}
	}
	m.Body.Size = a.body.n
	m.Body.SHA256 = a.body.hex()
	b, err := encodeManifest(m)
	if err != nil {
		return m, err
	}
	if m, err = decodeManifest(b); err != nil { // return the manifest as a reader will see it
		return m, err
	}
	_, err = a.out.Write(append(b, encodeTrailer(b, a.signer)...))
	return m, err
}
