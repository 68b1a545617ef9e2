package access

import (
	"crypto/rand"
	"crypto/sha256"
	"encoding/base32"
	"encoding/hex"
	"errors"
	"fmt"
	"strings"

	"github.com/rowlock/rowlock/input"
)

// A token has the form rowlock_ID_SECRET. The prefix lets secret scanners recognize it, the ID is
// public, and the secret has 256 random bits.
const (
	tokenPrefix = "rowlock_"
	idBytes     = 6
	secretBytes = 32
)

// tokenEncoding uses only letters and digits, so that a double click selects a whole token.
var tokenEncoding = base32.NewEncoding("abcdefghijklmnopqrstuvwxyz234567").
	WithPadding(base32.NoPadding)

// hashPrefix starts the text form of a Hash.
const hashPrefix = "sha256:"

// Hash is the SHA-256 of a token. The cluster stores only the hash. A token has too many random
// bits to be recovered from it.
type Hash [sha256.Size]byte

// String returns hashPrefix followed by the hash in hexadecimal.
func (h Hash) String() string { return hashPrefix + hex.EncodeToString(h[:]) }

// HashOf returns the hash of a token.
func HashOf(token string) Hash { return sha256.Sum256([]byte(token)) }

// ParseHash parses the format of Hash.String.
func ParseHash(text string) (Hash, error) {
	digits, ok := strings.CutPrefix(strings.ToLower(text), hashPrefix)
	sum, err := hex.DecodeString(digits)
	if !ok || err != nil || len(sum) != sha256.Size {
		return Hash{}, errors.New("want sha256: and 64 hexadecimal digits")
	}
	return Hash(sum), nil
}

// NewToken generates a token, and returns it with its public ID.
func NewToken() (token, id string) {
	random := make([]byte, idBytes+secretBytes)
	_, _ = rand.Read(random) // never fails

	id = tokenEncoding.EncodeToString(random[:idBytes])
	secret := tokenEncoding.EncodeToString(random[idBytes:])
	return tokenPrefix + id + "_" + secret, id
}

// IsID reports whether id is a well-formed token ID.
func IsID(id string) bool {
	raw, err := tokenEncoding.DecodeString(id)
	return err == nil && len(raw) == idBytes
}

// minTokenLength is the minimum length of a bootstrap token. It rejects tokens that are too short
// to have been generated randomly.
const minTokenLength = 32

// Bootstrap holds the tokens from a server's bootstrap token file. They have full access, and do
// not depend on the replicated state.
type Bootstrap struct {
	Hashes []Hash
	Token  string // the first plain token in the file, or empty if it has only hashes
}

// ReadBootstrap reads a file with one token or token hash per line. Several lines allow a token to
// be rotated.
func ReadBootstrap(file string) (Bootstrap, error) {
	raw, err := input.ReadFile(file)
	if err != nil {
		return Bootstrap{}, err
	}
	text, err := input.Text(raw)
	if err != nil {
		return Bootstrap{}, fmt.Errorf("%s: %w", file, err)
	}

	var tokens Bootstrap
	for i, line := range strings.Split(string(text), "\n") {
		line = input.Trim(line)
		if line == "" || strings.HasPrefix(line, "#") {
			continue
		}
		if err := tokens.add(line); err != nil {
			return tokens, fmt.Errorf("%s: line %d: %w", file, i+1, err)
		}
	}

	if len(tokens.Hashes) == 0 {
		return tokens, errors.New(file + " is empty: generate a token with 'rowlock token new'")
	}
	return tokens, nil
}

// add adds the hash or plain token on one line of the file.
func (b *Bootstrap) add(line string) error {
	if strings.HasPrefix(strings.ToLower(line), hashPrefix) {
		hash, err := ParseHash(line)
		if err != nil {
			return err
		}
		b.Hashes = append(b.Hashes, hash)
		return nil
	}

	if len(line) < minTokenLength || strings.ContainsAny(line, " \t") {
		return fmt.Errorf(
			"a token needs at least %d characters and no spaces: use 'rowlock token new'",
			minTokenLength)
	}
	b.Hashes = append(b.Hashes, HashOf(line))
	if b.Token == "" {
		b.Token = line
	}
	return nil
}
