package sim

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"testing/synctest"
)

// Dir returns the member's data directory, which changes when the member is killed or wiped.
func (m *Member) Dir() string {
	m.cluster.mu.Lock()
	defer m.cluster.mu.Unlock()
	return m.dir
}

// Damage changes the files whose names match a pattern in place, as a faulty disk does, whether or not the server runs. change gets the
// contents of each file, and may modify them. Damage reports whether any file has changed.
func (m *Member) Damage(pattern string, change func(contents []byte)) (changed bool) {
	c := m.cluster
	c.settling.Lock()
	defer c.settling.Unlock()
	synctest.Wait() // no goroutine writes meanwhile
	c.Logf("damage %s of %s", pattern, m)

	paths, _ := filepath.Glob(filepath.Join(m.Dir(), pattern))
	for _, path := range paths {
		before, err := os.ReadFile(path)
		if err != nil {
			panic(err)
		}
		after := bytes.Clone(before)
		change(after)
		if bytes.Equal(before, after) {
			continue
		}
		changed = true
		file, err := os.OpenFile(path, os.O_WRONLY, 0) // a server may have mapped the file, so it must not be truncated
		if err == nil {
			_, err = file.Write(after)
			err = errors.Join(err, file.Close())
		}
		if err != nil {
			panic(err)
		}
	}
	return changed
}

// Flip returns a change for Damage that flips one bit in each occurrence of text.
func Flip(text string) func(contents []byte) {
	return func(contents []byte) {
		flipped := append([]byte{text[0] ^ 1}, text[1:]...)
		copy(contents, bytes.ReplaceAll(contents, []byte(text), flipped))
	}
}
