package archive

import (
	"bytes"
	"crypto/ed25519"
	"crypto/sha256"
	"encoding/base64"
	"encoding/binary"
	"fmt"
	"hash/crc32"
)

const (
	magicPrefix = "rowlock archive "
	magicLine   = magicPrefix + "1\n"
	magicEnd    = "RLKTRAIL"
)

// Offsets within the trailer. Its big-endian fields are the manifest's length (4) and SHA-256 (32),
// the public key (32), the signature (64), a CRC-32C of the preceding fields (4), and magicEnd (8).
const (
	trailerDigest    = 4
	trailerKey       = trailerDigest + sha256.Size
	trailerSignature = trailerKey + ed25519.PublicKeySize
	trailerCRC       = trailerSignature + ed25519.SignatureSize
	trailerEnd       = trailerCRC + 4
	trailerSize      = trailerEnd + len(magicEnd)
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// signedData returns the bytes that the signature covers.
func signedData(manifest []byte) []byte { return append([]byte(magicLine), manifest...) }

func encodeTrailer(manifest []byte, key ed25519.PrivateKey) []byte {
	b := make([]byte, trailerSize)
	binary.BigEndian.PutUint32(b, uint32(len(manifest)))
	digest := sha256.Sum256(manifest)
	copy(b[trailerDigest:], digest[:])
	if key != nil {
		copy(b[trailerKey:], key.Public().(ed25519.PublicKey))
		copy(b[trailerSignature:], ed25519.Sign(key, signedData(manifest)))
	}
	binary.BigEndian.PutUint32(b[trailerCRC:], crc32.Checksum(b[:trailerCRC], castagnoli))
	copy(b[trailerEnd:], magicEnd)
	return b
}

// trailer is the decoded trailer of an archive.
type trailer struct {
	length    int64 // length of the manifest in bytes
	digest    [sha256.Size]byte
	key       ed25519.PublicKey // nil if the archive is not signed
	signature []byte
}

// decodeTrailer decodes the last trailerSize bytes of an archive.
func decodeTrailer(b []byte) (trailer, error) {
	if string(b[trailerEnd:]) != magicEnd {
		return trailer{}, fmt.Errorf("%w: the trailer is missing at its end", ErrTruncated)
	}
	if binary.BigEndian.Uint32(b[trailerCRC:]) != crc32.Checksum(b[:trailerCRC], castagnoli) {
		return trailer{}, damaged("the trailer's checksum doesn't match")
	}
	t := trailer{length: int64(binary.BigEndian.Uint32(b))}
	copy(t.digest[:], b[trailerDigest:])
	if key := b[trailerKey:trailerSignature]; !bytes.Equal(key, make([]byte, len(key))) {
		t.key = bytes.Clone(key)
		t.signature = bytes.Clone(b[trailerSignature:trailerCRC])
	}
	if t.length == 0 || t.length > maxManifest+1 {
		return trailer{}, damaged("a manifest of %d bytes", t.length)
	}
	return t, nil
}

// verify checks the manifest against the trailer's digest and signature, and that k accepts the
// signer.
func (t trailer) verify(manifest []byte, k Keys) error {
	if sha256.Sum256(manifest) != t.digest {
		return damaged("the manifest's digest doesn't match")
	}
	if t.key != nil && !ed25519.Verify(t.key, signedData(manifest), t.signature) {
		return damaged("the manifest does not match its signature")
	}
	return k.checkSigner(t.key)
}

// KeyText formats a public key as base64.
func KeyText(key ed25519.PublicKey) string { return base64.StdEncoding.EncodeToString(key) }
