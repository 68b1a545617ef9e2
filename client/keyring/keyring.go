package keyring

import (
	"bytes"
	"fmt"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/rowlock/rowlock/input"
)

const (
	// reloadInterval is the age at which the key file is reloaded by the next call.
	reloadInterval = 10 * time.Second
	// missReloadInterval is the minimum interval between reloads that are caused by a missing key.
	missReloadInterval = time.Second
)

// Keyring holds the keys from a key file. It is safe for concurrent use. The zero value has no keys
// and encrypts nothing.
type Keyring struct {
	path string // empty if the keys are never reloaded
	now  func() time.Time

	mu   sync.RWMutex // guards what follows
	keys []*Key       // replaced as a whole, and never by an empty list
	text []byte
	read time.Time
}

// Open reads a key file. The Keyring reloads the file within 10 s of a change, and when a key is
// missing. If a reload fails, it keeps the previous keys.
func Open(path string) (*Keyring, error) {
	text, err := input.ReadFile(path)
	if err != nil {
		return nil, err
	}
	k, err := Parse(text)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	k.path, err = filepath.Abs(path)
	return k, err
}

// Path returns the absolute path of the key file, or "" if the Keyring is not from Open.
func (k *Keyring) Path() string { return k.path }

// Parse returns a Keyring from the contents of a key file.
func Parse(text []byte) (*Keyring, error) {
	keys, err := parse(text)
	if err != nil {
		return nil, err
	}
	k := &Keyring{now: time.Now, keys: keys, text: bytes.Clone(text)}
	k.read = k.now()
	return k, nil
}

// Keys returns the keys. The first is used for encryption.
func (k *Keyring) Keys() []*Key {
	k.refresh(reloadInterval)
	k.mu.RLock()
	defer k.mu.RUnlock()
	return slices.Clone(k.keys)
}

// IsEmpty reports whether the keyring has no keys.
func (k *Keyring) IsEmpty() bool { return k.first() == nil }

// first returns the encryption key, or nil if there are no keys.
func (k *Keyring) first() *Key {
	k.refresh(reloadInterval)
	k.mu.RLock()
	defer k.mu.RUnlock()
	if len(k.keys) == 0 {
		return nil
	}
	return k.keys[0]
}

// find returns the key with the given ID, reloading the file if necessary. It returns nil if the
// key is still missing.
func (k *Keyring) find(id string) *Key {
	if key := k.lookUp(id); key != nil {
		return key
	}
	k.refresh(missReloadInterval)
	return k.lookUp(id)
}

func (k *Keyring) lookUp(id string) *Key {
	k.mu.RLock()
	defer k.mu.RUnlock()
	if i := slices.IndexFunc(k.keys, func(key *Key) bool { return key.ID() == id }); i >= 0 {
		return k.keys[i]
	}
	return nil
}

// refresh reloads the file if it was last read at least age ago.
func (k *Keyring) refresh(age time.Duration) {
	if k.path == "" {
		return
	}
	now := k.now()
	k.mu.RLock()
	due := now.Sub(k.read) >= age
	k.mu.RUnlock()
	if !due {
		return
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	if now.Sub(k.read) < age { // another call has just reloaded it
		return
	}
	k.read = now
	text, err := input.ReadFile(k.path)
	if err != nil || bytes.Equal(text, k.text) {
		return
	}
	if keys, err := parse(text); err == nil {
		k.keys = keys
		k.text = text
	}
}
