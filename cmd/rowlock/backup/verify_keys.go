package backup

import (
	"crypto/ed25519"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"os"
	"regexp"
	"slices"

	"github.com/spf13/pflag"

	"github.com/rowlock/rowlock/cmd/rowlock/cli"
	"github.com/rowlock/rowlock/input"
)

// verifyFlag is the value of --verify-key: the files with the public keys whose signatures are
// accepted.
type verifyFlag struct {
	name   string
	values []string
}

func (v *verifyFlag) add(flags *pflag.FlagSet, prefix string) {
	v.name = prefix + "verify-key"
	flags.StringArrayVar(&v.values, v.name, nil, "PEM file of Ed25519 public keys, one of which must have signed each archive; repeatable")
	cli.Settings(flags, v.name)
}

// load returns the keys of all files. It returns none, which turns verification off, only if the
// flag is not set.
func (v *verifyFlag) load() (keys []ed25519.PublicKey, err error) {
	if slices.Equal(v.values, []string{""}) { // from a config file; the command line rejects it
		return nil, nil
	}
	for _, value := range v.values {
		for _, path := range splitPaths(value) {
			more, err := readPublicKeys(path)
			if err != nil {
				return nil, cli.Usagef("--%s %s: %s", v.name, path, err)
			}
			keys = append(keys, more...)
		}
	}
	return keys, nil
}

// splitPaths splits a comma-separated list, unless the whole value names a file. It returns at
// least one path.
func splitPaths(value string) []string {
	if _, err := os.Stat(value); err != nil {
		if paths, err := input.List(value); err == nil && len(paths) > 0 {
			return paths
		}
	}
	return []string{value}
}

var publicKeyStart = regexp.MustCompile(`(?m)^-----BEGIN PUBLIC KEY`)

// readPublicKeys returns the public keys of a PEM file, which must have at least one. It ignores
// blocks of other types.
func readPublicKeys(path string) (keys []ed25519.PublicKey, err error) {
	text, err := cli.ReadText(path)
	if err != nil {
		return nil, err
	}
	for block, rest := pem.Decode(text); block != nil; block, rest = pem.Decode(rest) {
		if block.Type != "PUBLIC KEY" {
			continue
		}
		parsed, err := x509.ParsePKIXPublicKey(block.Bytes)
		if err != nil {
			return nil, fmt.Errorf("cannot read the PUBLIC KEY: %w", err)
		}
		key, ok := parsed.(ed25519.PublicKey)
		if !ok {
			return nil, errors.New("the key isn't an Ed25519 key")
		}
		keys = append(keys, key)
	}
	switch {
	case len(keys) == 0:
		return nil, errors.New("want a PEM file with a PUBLIC KEY")
	case len(keys) < len(publicKeyStart.FindAll(text, -1)):
		return nil, errors.New("one of its PUBLIC KEY blocks is malformed") // pem.Decode skips these
	}
	return keys, nil
}
