package yamlfile

import (
	"fmt"
	"io"

	"go.yaml.in/yaml/v3"

	"github.com/rowlock/rowlock/input"
)

// MaxBytes limits a file, and also what its aliases and merges expand to. An export of 100,000
// schedules has about 42 MB.
const MaxBytes = 64 << 20

// Read returns the text of a file as UTF-8. It stops at MaxBytes, so the source may be endless.
func Read(source io.Reader) ([]byte, error) {
	text, err := io.ReadAll(io.LimitReader(source, MaxBytes+1))
	if err != nil {
		return nil, err
	}
	if len(text) > MaxBytes {
		return nil, fmt.Errorf("the file is larger than the limit of %d MiB", MaxBytes>>20)
	}
	return input.Text(text)
}

// ErrorAt returns an error that names the line of a node.
func ErrorAt(node *yaml.Node, format string, args ...any) error {
	return &input.LineError{Line: node.Line, Err: fmt.Errorf(format, args...)}
}

// ExpansionError reports that a file exceeded MaxBytes while a node was being expanded.
func ExpansionError(node *yaml.Node) error {
	return ErrorAt(node, "the file expands to more than the limit of %d MiB", MaxBytes>>20)
}
