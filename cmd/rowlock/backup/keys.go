package backup

import (
	"bytes"
	"context"
	"crypto"
	"crypto/ed25519"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"io"

	"filippo.io/age"
	"github.com/spf13/pflag"

	"github.com/rowlock/rowlock/cmd/rowlock/cli"
	"github.com/rowlock/rowlock/internal/backup"
	"github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/store/archive"
	"github.com/rowlock/rowlock/store/bucket"
)

// sealFlags configure the encryption and signing of archives.
type sealFlags struct {
	prefix         string // prefix of the flag names
	recipients     []string
	recipientsFile string
	signKey        string
}

func (s *sealFlags) add(flags *pflag.FlagSet, prefix string) {
	s.prefix = prefix
	flags.StringSliceVar(&s.recipients, prefix+"recipient", nil, "age public key (age1…) to encrypt to; repeatable")
	flags.StringVar(&s.recipientsFile, prefix+"recipients-file", "", "file of age public keys to encrypt to, one per line")
	flags.StringVar(&s.signKey, prefix+"sign-key", "", "Ed25519 signing key in PEM format (see 'rowlock backup keygen')")
	cli.Settings(flags, prefix+"recipient", prefix+"recipients-file", prefix+"sign-key")
}

func (s *sealFlags) encrypts() bool { return len(s.recipients) > 0 || s.recipientsFile != "" }

// options loads the keys and returns the options for writing archives.
func (s *sealFlags) options() (archive.Options, error) {
	var o archive.Options
	for _, r := range s.recipients {
		recipient, err := age.ParseX25519Recipient(r)
		if err != nil {
			return o, cli.Usagef("--%srecipient %q: want an age public key such as age1…: %s", s.prefix, r, err)
		}
		o.Recipients = append(o.Recipients, recipient)
	}
	if s.recipientsFile != "" {
		text, err := cli.ReadText(s.recipientsFile)
		if err != nil {
			return o, cli.Usagef("--%srecipients-file: %s", s.prefix, err)
		}
		list, err := age.ParseRecipients(bytes.NewReader(text))
		if err != nil {
			return o, cli.Usagef("--%srecipients-file %s: want age public keys, one per line: %s", s.prefix, s.recipientsFile, err)
		}
		o.Recipients = append(o.Recipients, list...)
	}
	if s.signKey != "" {
		key, err := readPEM(s.signKey, "PRIVATE KEY", x509.ParsePKCS8PrivateKey)
		if err != nil {
			return o, cli.Usagef("--%ssign-key %s: %s", s.prefix, s.signKey, err)
		}
		var ok bool
		if o.Signer, ok = key.(ed25519.PrivateKey); !ok {
			return o, cli.Usagef("--%ssign-key %s: the key isn't an Ed25519 key", s.prefix, s.signKey)
		}
	}
	return o, nil
}

// protector gives a command's archives the protection that their destination records.
type protector struct {
	stderr io.Writer
	member *cli.Connection
	to     bucket.Bucket
	given  archive.Options // from the command's flags

	cluster string
	update  *backup.Protection // the record to write, if the command has keys of a kind that the destination lacks
}

// options returns the given options, completed with the cluster's recorded keys. receipt returns the receipt for SignBackup.
func (p *protector) options(ctx context.Context, cluster string, receipt func() []byte) (archive.Options, error) {
	o := p.given
	recorded, recipients, err := backup.ReadProtection(ctx, p.to, cluster)
	switch {
	case err == nil:
	case len(o.Recipients) > 0 && o.Signer != nil:
		return o, nil
	case errors.Is(err, bucket.ErrRefused) && !errors.Is(err, bucket.ErrUnreadable): // The credentials may allow only uploads.
		fmt.Fprintf(p.stderr, "rowlock: warning: %s denies reads, so its recorded keys are not used\n", p.to)
		return o, nil
	default:
		return o, fmt.Errorf("read the destination's keys: %w", err)
	}
	if next := recorded.Or(backup.ProtectionOf(o)); !next.Equal(recorded) {
		p.cluster, p.update = cluster, &next
	}
	if len(o.Recipients) == 0 {
		o.Recipients = recipients
	}
	if len(recorded.Signer) > 0 {
		o.RemoteSigner = &memberSigner{ctx, rowlockv1.NewBackupServiceClient(p.member.Conn()), recorded.Signer, receipt}
	}
	return o, nil
}

// record adds the command's keys to the destination's record. Call it only after an archive has been written with them.
func (p *protector) record(ctx context.Context) error {
	if p.update == nil {
		return nil
	}
	return p.update.Write(ctx, p.to, p.cluster)
}

// memberSigner is a crypto.Signer whose private key is on the servers.
type memberSigner struct {
	ctx     context.Context // stored because Sign takes no context
	api     rowlockv1.BackupServiceClient
	key     ed25519.PublicKey
	receipt func() []byte
}

func (s *memberSigner) Public() crypto.PublicKey { return s.key }

func (s *memberSigner) Sign(_ io.Reader, message []byte, _ crypto.SignerOpts) ([]byte, error) {
	resp, err := s.api.SignBackup(s.ctx, &rowlockv1.SignBackupRequest{PublicKey: s.key, Message: message, Receipt: s.receipt()})
	if err != nil {
		return nil, cli.Exitf(cli.ExitRefused, "the destination requires a signature by %s: pass --sign-key, because the cluster did not sign: %s",
			archive.KeyText(s.key), err)
	}
	return resp.GetSignature(), nil
}

// readFlags configure the decryption and signature verification of archives.
type readFlags struct {
	prefix     string
	identities []string
	verifyKey  string
}

func (r *readFlags) add(flags *pflag.FlagSet, prefix string) {
	r.prefix = prefix
	flags.StringSliceVar(&r.identities, prefix+"identity", nil, "age identity file for decryption; repeatable")
	flags.StringVar(&r.verifyKey, prefix+"verify-key", "", "require a signature by the Ed25519 public key in this PEM file")
	cli.Settings(flags, prefix+"identity", prefix+"verify-key")
}

// keys loads the decryption and verification keys.
func (r *readFlags) keys() (archive.Keys, error) {
	var k archive.Keys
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
	if r.verifyKey == "" {
		return k, nil
	}
	key, err := readPEM(r.verifyKey, "PUBLIC KEY", x509.ParsePKIXPublicKey)
	if err != nil {
		return k, cli.Usagef("--%sverify-key %s: %s", r.prefix, r.verifyKey, err)
	}
	var ok bool
	if k.Verify, ok = key.(ed25519.PublicKey); !ok {
		return k, cli.Usagef("--%sverify-key %s: the key isn't an Ed25519 key", r.prefix, r.verifyKey)
	}
	return k, nil
}

// readPEM parses the first block of a PEM file, which must have the type kind.
func readPEM(path, kind string, parse func([]byte) (any, error)) (any, error) {
	text, err := cli.ReadText(path)
	if err != nil {
		return nil, err
	}
	block, _ := pem.Decode(text)
	if block == nil || block.Type != kind {
		return nil, fmt.Errorf("want a PEM file with a %s", kind)
	}
	key, err := parse(block.Bytes)
	if err != nil {
		return nil, fmt.Errorf("cannot read the %s: %w", kind, err)
	}
	return key, nil
}
