package cli

import (
	"errors"
	"fmt"
	"os"

	"github.com/rowlock/rowlock/internal/yamlfile"
)

// ReadDocument calls read with the text of a file that someone has written, or of stdin for "-". It
// converts the text to UTF-8 first, prints read's warning, and adds the path to an error.
func (p *Program) ReadDocument(path string, read func(text []byte) (warning string, err error)) error {
	var warning string
	text, err := p.readDocument(path)
	if err == nil {
		warning, err = read(text)
	}
	if err != nil {
		return fmt.Errorf("%s: %w", path, err)
	}
	if warning != "" {
		fmt.Fprintf(p.Stderr, "Warning: %s: %s.\n", path, warning)
	}
	return nil
}

func (p *Program) readDocument(path string) ([]byte, error) {
	if path == "-" {
		return yamlfile.Read(p.Stdin)
	}
	file, err := os.Open(path)
	if err != nil {
		return nil, errors.Unwrap(err)
	}
	defer file.Close()
	return yamlfile.Read(file)
}
