package input

import (
	"fmt"
	"io"
	"io/fs"
	"os"
	"strings"
)

// maxFileBytes is far more than any file of tokens, keys or certificates needs.
const maxFileBytes = 4 << 20

// ReadFile is os.ReadFile for a file that must be small, such as a token or a certificate. It
// refuses one above 4 MiB, so that a wrong path cannot exhaust the memory.
func ReadFile(path string) ([]byte, error) {
	file, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer file.Close()

	content, err := io.ReadAll(io.LimitReader(file, maxFileBytes+1))
	if len(content) > maxFileBytes {
		return nil, &fs.PathError{Op: "read", Path: path, Err: fmt.Errorf("the file is larger than %d MiB", maxFileBytes>>20)}
	}
	return content, err
}

// ReadToken returns the first token in a file, skipping comments and hashes. A server's token file
// can contain hashes, and has two tokens during a rotation.
func ReadToken(path string) (string, error) {
	file, err := ReadFile(path)
	if err != nil {
		return "", err
	}
	text, err := Text(file)
	if err != nil {
		return "", fmt.Errorf("%s: %w", path, err)
	}
	for line := range strings.Lines(string(text)) {
		line = Trim(line)
		if line != "" && !strings.HasPrefix(line, "#") && !strings.HasPrefix(line, "sha256:") {
			return line, nil
		}
	}
	return "", fmt.Errorf("%s has no token", path)
}
