package keyring

import (
	"bytes"
	"crypto/cipher"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"errors"
	"fmt"
	"strings"
	"time"

	"golang.org/x/crypto/chacha20poly1305"

	"github.com/rowlock/rowlock/input"
)

// Key is a secret that encrypts and decrypts.
type Key struct {
	id      [idBytes]byte
	created time.Time
	secret  [chacha20poly1305.KeySize]byte
	cipher  cipher.AEAD
}

// NewKey generates a key. The creation time is informational.
func NewKey(now time.Time) *Key {
	var secret [chacha20poly1305.KeySize]byte
	_, _ = rand.Read(secret[:]) // never fails
	return keyOf(secret, now.UTC().Truncate(time.Second))
}

// keyOf returns the key for a secret. The ID is derived from the secret, so different keys have
// different IDs and a mistyped secret is detected.
func keyOf(secret [chacha20poly1305.KeySize]byte, created time.Time) *Key {
	k := &Key{created: created, secret: secret}
	name := hmac.New(sha256.New, secret[:])
	name.Write([]byte("rowlock payload key ID"))
	copy(k.id[:], name.Sum(nil))
	var err error
	if k.cipher, err = chacha20poly1305.NewX(secret[:]); err != nil {
		panic(err) // unreachable: the secret has the right length
	}
	return k
}

// ID identifies the key in encrypted data. It reveals nothing about the secret.
func (k *Key) ID() string { return hex.EncodeToString(k.id[:]) }

// Created returns the key's creation time.
func (k *Key) Created() time.Time { return k.created }

// String returns the key's ID, so that printing a key does not leak the secret.
func (k *Key) String() string { return k.ID() }

// GoString does the same for %#v.
func (k *Key) GoString() string { return k.ID() }

// secretPrefix precedes each secret in a key file, so that people and secret scanners can recognize
// it.
const secretPrefix = "rowlock-payload-key-"

// head is the comment at the top of a key file.
const head = "# Encryption keys for payloads and results. The first key encrypts, and any key decrypts: see 'rowlock key --help'.\n" +
	"# Keep this file secret. Data encrypted with a lost key cannot be recovered.\n"

// Format returns the contents of a key file with the given keys.
func Format(keys []*Key) []byte {
	text := bytes.NewBufferString(head)
	for _, k := range keys {
		fmt.Fprintf(text, "%s %s %s%s\n", k.ID(), k.created.Format(time.RFC3339), secretPrefix, base64.RawURLEncoding.EncodeToString(k.secret[:]))
	}
	return text.Bytes()
}

// parse parses the contents of a key file.
func parse(text []byte) (keys []*Key, err error) {
	const longest = 1 << 10
	seen := map[[idBytes]byte]bool{}
	err = input.Lines(bytes.NewReader(text), longest, func(number int, line []byte) error {
		if line[0] == '#' {
			return nil
		}
		k, err := parseKey(string(line))
		if err == nil && seen[k.id] {
			err = fmt.Errorf("duplicate key %s", k.ID())
		}
		if err != nil {
			return &input.LineError{Line: number, Err: err}
		}
		seen[k.id] = true
		keys = append(keys, k)
		return nil
	})
	if err == nil && len(keys) == 0 {
		err = errors.New("the file contains no key: create one with 'rowlock key create'")
	}
	return keys, err
}

// parseKey parses one line. Its errors never quote the secret.
func parseKey(line string) (*Key, error) {
	fields := strings.Fields(line)
	if len(fields) != 3 || !strings.HasPrefix(fields[2], secretPrefix) {
		return nil, errors.New("want a key as 'rowlock key' writes it: its ID, a time, and " + secretPrefix + "…")
	}
	created, err := time.Parse(time.RFC3339, fields[1])
	if err != nil {
		return nil, errors.New("want a time such as 2030-01-31T08:00:00Z after the key's ID")
	}
	var secret [chacha20poly1305.KeySize]byte
	raw, err := base64.RawURLEncoding.Strict().DecodeString(strings.TrimPrefix(fields[2], secretPrefix))
	if err != nil || len(raw) != len(secret) {
		return nil, errors.New("the key is incomplete: copy the line again from the original file")
	}
	copy(secret[:], raw)
	k := keyOf(secret, created)
	if k.ID() != fields[0] {
		return nil, fmt.Errorf("the key does not match its ID %s: copy the line again from the original file", fields[0])
	}
	return k, nil
}
