package keyring

import (
	"bytes"
	"context"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"

	"golang.org/x/crypto/chacha20poly1305"

	"github.com/rowlock/rowlock/internal/base/largevalue"
)

const (
	mark    = "\xf5rowlock"
	version = 1 // 2 is taken by package largevalue

	idBytes     = 8
	headerBytes = len(mark) + 1 + idBytes
	// Overhead is the number of bytes that encryption adds.
	Overhead = headerBytes + chacha20poly1305.NonceSizeX + chacha20poly1305.Overhead
)

// ErrAltered means that the data failed authentication: it was modified, or was encrypted for a
// different subject.
var ErrAltered = errors.New("cannot decrypt: the data was modified, or belongs to another task or kind")

// ErrFormat means that data was encrypted by a later version of this package, or refers to a value
// that is stored elsewhere.
var ErrFormat = errors.New("it was encrypted by a later version: update this program")

// referenceError is the ErrFormat of a value that is stored elsewhere, which no update makes
// readable.
type referenceError struct{}

func (referenceError) Error() string   { return largevalue.ErrNoCodec.Error() }
func (referenceError) Unwrap() []error { return []error{largevalue.ErrNoCodec, ErrFormat} }

// MissingKeyError means that the data is encrypted with a key that is not in the keyring.
type MissingKeyError struct{ ID string }

// Error returns a message with the key's ID.
func (e *MissingKeyError) Error() string {
	return fmt.Sprintf("encrypted with key %s, which this program doesn't have: add it to its file of payload keys", e.ID)
}

// KeyID returns the ID of the key that encrypted data, or "" if data is not encrypted.
func KeyID(data []byte) string {
	if len(data) < headerBytes || !bytes.HasPrefix(data, []byte(mark)) {
		return ""
	}
	return hex.EncodeToString(data[len(mark)+1 : headerBytes])
}

// Encode encrypts data with the first key.
func (k *Keyring) Encode(_ context.Context, subject string, data []byte) ([]byte, error) {
	if key := k.first(); key != nil {
		return key.seal(subject, data), nil
	}
	return data, nil
}

// Decode decrypts data with the matching key. It returns unencrypted data unchanged.
func (k *Keyring) Decode(_ context.Context, subject string, data []byte) ([]byte, error) {
	switch {
	case !bytes.HasPrefix(data, []byte(mark)):
		return data, nil
	case largevalue.IsReference(data):
		return nil, referenceError{}
	case len(data) < Overhead:
		return nil, ErrAltered
	case data[len(mark)] != version:
		return nil, ErrFormat
	}
	id := KeyID(data)
	key := k.find(id)
	if key == nil {
		return nil, &MissingKeyError{ID: id}
	}
	return key.open(subject, data)
}

// seal encrypts data.
func (k *Key) seal(subject string, data []byte) []byte {
	out := make([]byte, 0, Overhead+len(data))
	out = append(append(out, mark...), version)
	out = append(out, k.id[:]...)
	associated := append(bytes.Clone(out), subject...)
	nonce := out[headerBytes : headerBytes+chacha20poly1305.NonceSizeX]
	_, _ = rand.Read(nonce) // never fails
	return k.cipher.Seal(out[:headerBytes+len(nonce)], nonce, data, associated)
}

// open decrypts data. The caller has checked its key ID and minimum length.
func (k *Key) open(subject string, data []byte) ([]byte, error) {
	associated := append(bytes.Clone(data[:headerBytes]), subject...)
	nonce := data[headerBytes : headerBytes+chacha20poly1305.NonceSizeX]
	sealed := data[headerBytes+chacha20poly1305.NonceSizeX:]
	plain, err := k.cipher.Open(nil, nonce, sealed, associated)
	if err != nil {
		return nil, ErrAltered
	}
	return plain, nil
}
