package cli

import (
	"bytes"
	"errors"

	"github.com/rowlock/rowlock/input"
)

// ReadText reads a text file, such as a key or a certificate, and normalizes it. It removes a
// byte-order mark, converts UTF-16 to UTF-8, and trims white space from each line.
func ReadText(path string) ([]byte, error) {
	text, err := input.ReadFile(path)
	if err != nil {
		return nil, errors.New(Cause(err))
	}
	if text, err = input.Text(text); err != nil {
		return nil, err
	}
	lines := bytes.Split(text, []byte("\n"))
	for i := range lines {
		lines[i] = bytes.TrimSpace(lines[i])
	}
	return bytes.Join(lines, []byte("\n")), nil
}
