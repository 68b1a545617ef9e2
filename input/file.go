package input

import (
	"fmt"
	"io"
	"io/fs"
	"os"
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
