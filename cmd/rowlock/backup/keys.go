package backup

import (
	"bytes"
	"context"
	"crypto/ed25519"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"

	"filippo.io/age"
	"github.com/spf13/pflag"

	"github.com/rowlock/rowlock/cmd/rowlock/cli"
	"github.com/rowlock/rowlock/internal/backup"
	"github.com/rowlock/rowlock/store/archive"
	"github.com/rowlock/rowlock/store/bucket"
)

// sealFlags configure the encryption and signing of archives.
type sealFlags struct {
	prefix         string // prefix of the flag names
	recipients     []string
	recipientsFile string
	signKey        string
	defaults       *sealFlags  // supplies each kind of key that these flags lack; may be nil
	trusted        *verifyFlag // the other signers of a log that the writer continues; may be nil
}

func (s *sealFlags) add(flags *pflag.FlagSet, prefix string) {
	s.prefix = prefix
	shared := ""
	if s.defaults != nil {
		shared = "; this and the --" + s.defaults.prefix + " flag default to each other"
	}
	flags.StringSliceVar(&s.recipients, prefix+"recipient", nil, "age public key (age1…) to encrypt to; repeatable"+shared)
	flags.StringVar(&s.recipientsFile, prefix+"recipients-file", "", "file of age public keys to encrypt to, one per line"+shared)
	flags.StringVar(&s.signKey, prefix+"sign-key", "", "Ed25519 signing key in PEM format (see 'rowlock backup keygen')"+shared)
	cli.Settings(flags, prefix+"recipient", prefix+"recipients-file", prefix+"sign-key")
}

func (s *sealFlags) hasRecipients() bool { return len(s.recipients) > 0 || s.recipientsFile != "" }

// sources returns the flags that supply the recipients and the signing key.
func (s *sealFlags) sources() (encryption, signing *sealFlags) {
	encryption = s
	signing = s
	if s.defaults != nil && !s.hasRecipients() {
		encryption = s.defaults
	}
	if s.defaults != nil && s.signKey == "" {
		signing = s.defaults
	}
	return encryption, signing
}

func (s *sealFlags) encrypts() bool {
	encryption, _ := s.sources()
	return encryption.hasRecipients()
}

// options loads the keys and returns the options for writing archives.
func (s *sealFlags) options() (o archive.Options, err error) {
	encryption, signing := s.sources()
	if o.Recipients, err = encryption.loadRecipients(); err != nil {
		return o, err
	}
	o.Signer, err = signing.loadSigner()
	if o.Signer != nil && s.trusted != nil {
		o.Trusted, err = s.trusted.load()
	}
	return o, err
}

func (s *sealFlags) loadRecipients() (list []age.Recipient, err error) {
	for _, r := range s.recipients {
		recipient, err := age.ParseX25519Recipient(r)
		if err != nil {
			return nil, cli.Usagef("--%srecipient %q: want an age public key such as age1…: %s", s.prefix, r, err)
		}
		list = append(list, recipient)
	}
	if s.recipientsFile == "" {
		return list, nil
	}
	text, err := cli.ReadText(s.recipientsFile)
	if err != nil {
		return nil, cli.Usagef("--%srecipients-file: %s", s.prefix, err)
	}
	more, err := age.ParseRecipients(bytes.NewReader(text))
	if err != nil {
		return nil, cli.Usagef("--%srecipients-file %s: want age public keys, one per line: %s", s.prefix, s.recipientsFile, err)
	}
	return append(list, more...), nil
}

func (s *sealFlags) loadSigner() (ed25519.PrivateKey, error) {
	if s.signKey == "" {
		return nil, nil
	}
	key, err := readPrivateKey(s.signKey)
	if err != nil {
		return nil, cli.Usagef("--%ssign-key %s: %s", s.prefix, s.signKey, err)
	}
	signer, ok := key.(ed25519.PrivateKey)
	if !ok {
		return nil, cli.Usagef("--%ssign-key %s: the key isn't an Ed25519 key", s.prefix, s.signKey)
	}
	return signer, nil
}

// protect calls backup.Protect for a command.
func protect(ctx context.Context, p *cli.Program, to bucket.Bucket, cluster string, o *archive.Options) error {
	return refusal(backup.Protect(ctx, to, cluster, o, func(err error) { fmt.Fprintf(p.Stderr, "rowlock: warning: %s\n", err) }))
}

// refusal assigns ExitRefused to the errors with which a destination rejects a command's keys.
func refusal(err error) error {
	if errors.Is(err, backup.ErrWeaker) || errors.Is(err, backup.ErrOtherKeys) {
		return cli.Exitf(cli.ExitRefused, "%s", err)
	}
	return err
}

// readFlags configure the decryption and signature verification of archives.
type readFlags struct {
	prefix     string
	identities []string
	verify     verifyFlag
}

func (r *readFlags) add(flags *pflag.FlagSet, prefix string) {
	r.prefix = prefix
	flags.StringSliceVar(&r.identities, prefix+"identity", nil, "age identity file for decryption; repeatable")
	cli.Settings(flags, prefix+"identity")
	r.verify.add(flags, prefix)
}

// keys loads the decryption and verification keys.
func (r *readFlags) keys() (k archive.Keys, err error) {
	for _, path := range r.identities {
		text, err := cli.ReadText(path)
		if err != nil {
			return k, cli.Usagef("--%sidentity %s: %s", r.prefix, path, err)
		}
		list, err := age.ParseIdentities(bytes.NewReader(text))
		if err != nil {
			return k, cli.Usagef("--%sidentity %s: want age identities (AGE-SECRET-KEY-1…), one per line", r.prefix, path)
		}
		k.Identities = append(k.Identities, list...)
	}
	k.Trusted, err = r.verify.load()
	return k, err
}

// readPrivateKey parses the first block of a PEM file.
func readPrivateKey(path string) (any, error) {
	const kind = "PRIVATE KEY"
	text, err := cli.ReadText(path)
	if err != nil {
		return nil, err
	}
	block, _ := pem.Decode(text)
	if block == nil || block.Type != kind {
		return nil, fmt.Errorf("want a PEM file with a %s", kind)
	}
	key, err := x509.ParsePKCS8PrivateKey(block.Bytes)
	if err != nil {
		return nil, fmt.Errorf("cannot read the %s: %w", kind, err)
	}
	return key, nil
}
