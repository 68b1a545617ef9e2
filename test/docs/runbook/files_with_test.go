//go:build system

package runbook

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"filippo.io/age"

	"github.com/rowlock/rowlock/store/archive"
)

// filesWith implements the command files-with TEXT DIR…, which prints the files that contain a text. Unlike grep, it also searches the
// decrypted and decompressed contents of backups and log archives. It returns the exit code.
func filesWith(text string, dirs []string) int {
	for _, dir := range dirs {
		err := filepath.WalkDir(dir, func(path string, e fs.DirEntry, err error) error {
			var contents []byte
			if err == nil && e.Type().IsRegular() {
				contents, err = os.ReadFile(path)
			}
			if errors.Is(err, fs.ErrNotExist) && path != dir { // a running member has removed it
				return nil
			}
			if err == nil && filepath.Ext(path) == ".rowlock" {
				contents, err = withBody(contents)
			}
			if err != nil {
				return fmt.Errorf("%s: %w", path, err)
			}
			if bytes.Contains(contents, []byte(text)) {
				fmt.Fprintln(os.Stdout, path)
			}
			return nil
		})
		if err != nil {
			fmt.Fprintln(os.Stderr, err)
			return 1
		}
	}
	return 0
}

// withBody returns an archive followed by its plain body.
func withBody(file []byte) ([]byte, error) {
	keys, err := os.ReadFile(os.Getenv("ROWLOCK_IDENTITY"))
	if err != nil {
		return nil, err
	}
	identities, err := age.ParseIdentities(bytes.NewReader(keys))
	if err != nil {
		return nil, err
	}
	r, err := archive.Open(bytes.NewReader(file), int64(len(file)), archive.Keys{Identities: identities})
	if err != nil {
		return nil, err
	}
	body, err := r.Body()
	if err != nil {
		return nil, err
	}
	defer body.Close()
	plain, err := io.ReadAll(body)
	return append(file, plain...), err
}
