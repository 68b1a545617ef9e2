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

// An archive consists of a fixed first line (the magic line), a body, a JSON manifest and a
// trailer; doc.go has the details. The body is compressed with zstd. It is encrypted with age if
// there are recipients, the keys whose owners may decrypt it.
//
// An archive is written in one pass. Create writes the magic line, and Write sends the body through
// this chain:
//
//	caller -> Writer.plain -> zstd -> age, if there are recipients -> Writer.body -> destination
//
// Writer.plain and Writer.body count and hash the bytes that pass through them. Close puts those
// sizes and digests into the manifest, and appends it with the trailer.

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
func (o Options) Keys() Keys {
	if o.Signer == nil {
		return Keys{}
	}
	public, _ := o.Signer.Public().(ed25519.PublicKey)
	return Keys{Verify: public, Trusted: o.Trusted}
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
// order. If o has no recipients, it reports whether b is unencrypted.
func (o Options) SameRecipients(b Body) bool {
	encrypts := len(o.Recipients) > 0
	return b.Encrypted() == encrypts && b.RecipientsSHA256 == o.recipientsDigest()
}

// recipientsDigest returns the value of Body.RecipientsSHA256.
func (o Options) recipientsDigest() string {
	if len(o.Recipients) == 0 {
		return ""
	}
	keys := o.PublicKeys()
	slices.Sort(keys)
	keys = slices.Compact(keys)
	sum := sha256.Sum256([]byte(strings.Join(keys, "\n")))
	return hex.EncodeToString(sum[:])
}

// Writer writes one archive. It starts no goroutines, so it can be abandoned without Close. Open
// rejects the incomplete output.
type Writer struct {
	// The chain that the body passes through, in order.
	plain *digester
	zstd  encoder
	age   io.WriteCloser // nil if the body is not encrypted
	body  *digester
	out   io.Writer // the destination

	signer     ed25519.PrivateKey
	recipients string // the value of Body.RecipientsSHA256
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
func Create(w io.Writer, options Options) (*Writer, error) {
	level := zstd.EncoderLevel(options.Level)
	if level == 0 {
		level = zstd.SpeedFastest
	}
	if level < zstd.SpeedFastest || level > zstd.SpeedBestCompression {
		return nil, fmt.Errorf("create archive: compression level %d isn't between 1 and 4",
			options.Level)
	}
	if options.Signer != nil && len(options.Signer) != ed25519.PrivateKeySize {
		return nil, errors.New("create archive: the signing key isn't an Ed25519 private key")
	}

	if _, err := io.WriteString(w, magicLine); err != nil {
		return nil, fmt.Errorf("create archive: %w", err)
	}

	// Build the chain from the destination backward.
	writer := &Writer{
		body:       newDigester(w),
		out:        w,
		signer:     options.Signer,
		recipients: options.recipientsDigest(),
	}
	var compressed io.Writer = writer.body
	var err error
	if len(options.Recipients) > 0 {
		writer.age, err = age.Encrypt(writer.body, options.Recipients...)
		if err != nil {
			return nil, fmt.Errorf("create archive: encrypt: %w", err)
		}
		compressed = writer.age
	}
	writer.zstd, err = newEncoder(compressed, level)
	if err != nil {
		return nil, fmt.Errorf("create archive: %w", err)
	}
	writer.plain = newDigester(writer.zstd)
	return writer, nil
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

// finish ends the body, and writes the manifest and the trailer.
func (a *Writer) finish(m Manifest) (_ Manifest, err error) {
	if a.err != nil {
		return Manifest{}, a.err
	}
	m.Format = Format
	m.Body, err = a.finishBody()
	if err != nil {
		return Manifest{}, err
	}

	encoded, err := encodeManifest(m)
	if err != nil {
		return Manifest{}, err
	}
	asRead, err := decodeManifest(encoded) // the caller gets the manifest as a reader will see it
	if err != nil {
		return Manifest{}, err
	}

	trailer := encodeTrailer(encoded, a.signer)
	_, err = a.out.Write(append(encoded, trailer...))
	return asRead, err
}

// finishBody flushes the chain, and describes the body that was written.
func (a *Writer) finishBody() (Body, error) {
	if err := a.zstd.finish(); err != nil {
		return Body{}, err
	}
	written := Body{PlainSize: a.plain.n, PlainSHA256: a.plain.hex(), Compression: CompressionZstd}

	if a.age != nil {
		if err := a.age.Close(); err != nil {
			return Body{}, err
		}
		written.Encryption = EncryptionAge
		written.RecipientsSHA256 = a.recipients
	}

	// The stored body is complete only now that both encoders have flushed.
	written.Size = a.body.n
	written.SHA256 = a.body.hex()
	return written, nil
}
