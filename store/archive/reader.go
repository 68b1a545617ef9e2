package archive

import (
	"context"
	"crypto/ed25519"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"slices"
	"strings"

	"filippo.io/age"
	"github.com/klauspost/compress/zstd"
)

// An archive consists of a fixed first line (the magic line), a body, a JSON manifest and a trailer
// of fixed size; doc.go has the details. The body is compressed with zstd, and may be encrypted
// with age, in which an identity is a private key.
//
// An archive is read in two stages. Open works from the end: the trailer locates and authenticates
// the manifest, and the manifest has the size and digests of the body. Reader.Body then streams the
// body, and hashes it both as it is stored and after decoding:
//
//	stored bytes -> body.raw -> age, if encrypted -> zstd -> body.plain -> caller
//
// Errors distinguish a damaged archive from a wrong key and from a failure to read the object.

// Keys holds the keys for reading an archive. The manifest must be signed by Verify or by one of
// Trusted. If neither field is set, an archive is accepted with any signature or without one.
type Keys struct {
	Identities []age.Identity // tried in turn to decrypt the body
	Verify     ed25519.PublicKey
	Trusted    []ed25519.PublicKey
}

// checkSigner returns ErrSignature unless k accepts the signer, which is nil for an unsigned
// archive.
func (k Keys) checkSigner(signer ed25519.PublicKey) error {
	matches := func(key ed25519.PublicKey) bool { return key.Equal(signer) }
	switch {
	case k.Verify == nil && len(k.Trusted) == 0:
		return nil
	case signer == nil:
		return fmt.Errorf("%w: it has no signature", ErrSignature)
	case !matches(k.Verify) && !slices.ContainsFunc(k.Trusted, matches):
		return fmt.Errorf("%w: it is signed by %s, an unknown key", ErrSignature, KeyText(signer))
	}
	return nil
}

// Reader is an archive whose manifest has been checked.
type Reader struct {
	from       io.ReaderAt
	manifest   Manifest
	signer     ed25519.PublicKey
	identities []age.Identity
}

// Open reads the manifest of an archive of size bytes, and verifies everything except the body.
//
// It returns ErrFormat, ErrTruncated, ErrDamaged or ErrSignature if the archive is rejected. Any
// other error is a read error.
func Open(r io.ReaderAt, size int64, keys Keys) (*Reader, error) {
	const bodyStart = int64(len(magicLine))
	if err := checkMagic(r, size); err != nil {
		return nil, err
	}

	trailerStart := size - int64(trailerSize)
	if trailerStart < bodyStart {
		return nil, fmt.Errorf("%w: %d bytes", ErrTruncated, size)
	}
	trailerBytes := make([]byte, trailerSize)
	if err := readAt(r, trailerBytes, trailerStart); err != nil {
		return nil, err
	}
	trailer, err := decodeTrailer(trailerBytes)
	if err != nil {
		return nil, err
	}

	manifestStart := trailerStart - trailer.length
	if manifestStart < bodyStart {
		return nil, fmt.Errorf("%w: a manifest of %d bytes exceeds the file size",
			ErrTruncated, trailer.length)
	}
	manifestBytes := make([]byte, trailer.length)
	if err := readAt(r, manifestBytes, manifestStart); err != nil {
		return nil, err
	}
	if err := trailer.verify(manifestBytes, keys); err != nil {
		return nil, err
	}
	manifest, err := decodeManifest(manifestBytes)
	if err != nil {
		return nil, err
	}

	if err := checkBodySize(manifestStart-bodyStart, manifest.Body.Size); err != nil {
		return nil, err
	}
	return &Reader{from: r, manifest: manifest, signer: trailer.key, identities: keys.Identities}, nil
}

// checkBodySize compares the space that the body takes in the object with the size in the manifest.
func checkBodySize(actual, want int64) error {
	switch {
	case actual < want:
		return fmt.Errorf("%w: it holds %d bytes of a body of %d", ErrTruncated, actual, want)
	case actual > want:
		return damaged("the body has %d bytes, want %d", actual, want)
	}
	return nil
}

// checkMagic checks that the object starts with the magic line.
func checkMagic(r io.ReaderAt, size int64) error {
	b := make([]byte, min(size, int64(len(magicLine))))
	if err := readAt(r, b, 0); err != nil {
		return err
	}

	switch text := string(b); {
	case text == magicLine:
		return nil
	case strings.HasPrefix(magicLine, text):
		return fmt.Errorf("%w: %d bytes", ErrTruncated, size)
	case strings.HasPrefix(text, magicPrefix):
		return fmt.Errorf("%w: it begins with %q, but this version supports %q",
			ErrFormat, text, magicLine)
	default:
		return fmt.Errorf("%w: it doesn't begin with %q", ErrFormat, strings.TrimSpace(magicLine))
	}
}

// readAt fills b from the offset off. It returns ErrTruncated if the object ends first.
func readAt(r io.ReaderAt, b []byte, off int64) error {
	n, err := r.ReadAt(b, off)
	if n == len(b) {
		return nil
	}
	if errors.Is(err, io.EOF) {
		return fmt.Errorf("%w: it ends at %d", ErrTruncated, off+int64(n))
	}
	return fmt.Errorf("read archive: %w", err)
}

// Manifest returns the archive's manifest.
func (r *Reader) Manifest() Manifest { return r.manifest }

// Signer returns the key that signed the manifest, or nil if it is not signed.
func (r *Reader) Signer() ed25519.PublicKey { return r.signer }

// Body returns a reader of the decrypted and decompressed body. The body can only be verified as a
// whole: the reader returns io.EOF only after all digests have matched. After any other error, the
// data already read must be discarded.
//
// Body returns ErrKey if no identity decrypts the body. Body and Read return ErrDamaged if the body
// is damaged.
func (r *Reader) Body() (io.ReadCloser, error) {
	b := &body{
		manifest: r.manifest.Body,
		raw:      newDigester(io.Discard),
		plain:    newDigester(io.Discard),
	}
	stored := &errorRecorder{from: r.storedBody(), err: &b.readErr}
	b.object = io.TeeReader(stored, b.raw)

	compressed := b.object
	if b.manifest.Encrypted() {
		if len(r.identities) == 0 {
			return nil, fmt.Errorf("%w: it is encrypted, and no identity was given", ErrKey)
		}
		decrypted, err := age.Decrypt(b.object, r.identities...)
		if err != nil {
			return nil, b.classify(err)
		}
		compressed = decrypted
	}

	decoder, err := newDecoder(compressed)
	if err != nil {
		return nil, fmt.Errorf("read archive: %w", err)
	}
	b.zstd = decoder
	return b, nil
}

// storedBody returns a reader of the body as it is stored, without any checks.
func (r *Reader) storedBody() io.Reader {
	return io.NewSectionReader(r.from, int64(len(magicLine)), r.manifest.Body.Size)
}

// CheckKey returns ErrKey if the body is encrypted and no identity decrypts its header. It does not
// read the rest, so it cannot tell a damaged header from a wrong key. Any other error is a read
// error.
func (r *Reader) CheckKey() error {
	if !r.manifest.Body.Encrypted() {
		return nil
	}

	var readErr error
	stored := &errorRecorder{from: r.storedBody(), err: &readErr}
	_, err := age.Decrypt(stored, r.identities...)
	switch {
	case readErr != nil:
		return fmt.Errorf("read archive: %w", readErr)
	case err != nil:
		return fmt.Errorf("%w: none of the given identities is one of its recipients", ErrKey)
	}
	return nil
}

// body is the reader that Reader.Body returns.
//
// Invariant: it never returns more bytes than the manifest states, and returns io.EOF only if the
// sizes and digests match the manifest.
type body struct {
	manifest Body
	object   io.Reader // the stored bytes
	zstd     *zstd.Decoder
	raw      *digester // digest of the bytes read from object
	plain    *digester // digest of the decoded bytes
	readErr  error     // I/O error from reading the object
	end      error     // error that all further reads return
}

func (b *body) Read(p []byte) (int, error) {
	if b.end != nil {
		return 0, b.end
	}
	if len(p) == 0 {
		return 0, nil
	}

	n, err := b.zstd.Read(p)
	_, _ = b.plain.Write(p[:n])
	switch {
	case b.plain.n > b.manifest.PlainSize:
		b.end = damaged("the body exceeds the %d bytes stated in its manifest", b.manifest.PlainSize)
		return 0, b.end
	case err == nil:
		return n, nil
	case errors.Is(err, io.EOF):
		b.end = b.finish()
	default:
		b.end = b.classify(err)
	}
	return n, b.end
}

// finish reads any stored bytes that the decoders did not consume, and compares the sizes and
// digests with the manifest. It returns io.EOF if they match.
func (b *body) finish() error {
	if _, err := io.Copy(io.Discard, b.object); err != nil {
		return b.classify(err)
	}
	switch {
	case b.raw.n != b.manifest.Size || b.raw.hex() != b.manifest.SHA256:
		return damaged("the body's digest doesn't match")
	case b.plain.n != b.manifest.PlainSize:
		return damaged("the body has %d bytes, but its manifest says %d",
			b.plain.n, b.manifest.PlainSize)
	case b.plain.hex() != b.manifest.PlainSHA256:
		return damaged("the digest of the body's content doesn't match")
	}
	return io.EOF
}

// classify converts a decoding error into a read error, ErrKey or ErrDamaged.
func (b *body) classify(err error) error {
	if b.readErr != nil {
		return fmt.Errorf("read archive: %w", b.readErr)
	}
	if _, ok := errors.AsType[*age.NoIdentityMatchError](err); !ok {
		return damaged("the body: %v", err)
	}

	// A damaged age header looks like a wrong key. The digest of the whole body distinguishes the
	// two.
	_, err = io.Copy(io.Discard, b.object)
	if err == nil && b.raw.hex() != b.manifest.SHA256 {
		return damaged("the body's digest doesn't match")
	}
	return fmt.Errorf("%w: none of the given identities is one of its recipients", ErrKey)
}

func (b *body) Close() error {
	if b.zstd != nil {
		releaseDecoder(b.zstd)
		b.zstd = nil
		b.end = fs.ErrClosed
	}
	return nil
}

// errorRecorder is a reader that records any error except io.EOF, so that an I/O error is not
// mistaken for damage.
type errorRecorder struct {
	from io.Reader
	err  *error
}

func (f *errorRecorder) Read(p []byte) (int, error) {
	n, err := f.from.Read(p)
	if err != nil && !errors.Is(err, io.EOF) {
		*f.err = err
	}
	return n, err
}

// CheckBody verifies the digest of the stored body, which requires no key. through wraps the reader
// of the stored body, so that the caller can throttle the reads. It returns ErrDamaged if the
// digest does not match, and may also return a read error or the context's error.
func (r *Reader) CheckBody(ctx context.Context, through func(io.Reader) io.Reader) error {
	const block = 1 << 20 // bytes between two checks of ctx

	want := r.manifest.Body
	digest := newDigester(io.Discard)
	from := through(r.storedBody())
	for digest.n < want.Size {
		if err := ctx.Err(); err != nil {
			return err
		}
		if _, err := io.CopyN(digest, from, min(block, want.Size-digest.n)); err != nil {
			return fmt.Errorf("read archive: %w", err)
		}
	}

	if digest.hex() != want.SHA256 {
		return damaged("the body's digest doesn't match")
	}
	return nil
}
