package cli

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/spf13/pflag"
)

// Names of the files in a --credentials-dir. The first three match the names that cert-manager and
// Kubernetes TLS secrets use.
const (
	CredentialCert  = "tls.crt"
	CredentialKey   = "tls.key"
	CredentialCA    = "ca.crt"
	CredentialToken = "token"
)

// CredentialsDir is a directory with all the credentials of a server or client. It need not exist,
// because the container image always sets the path, whether or not the user mounts anything there.
type CredentialsDir struct{ Path string }

// Add registers --credentials-dir.
func (d *CredentialsDir) Add(flags *pflag.FlagSet, usage string) {
	flags.StringVar(&d.Path, "credentials-dir", "", usage)
	Settings(flags, "credentials-dir")
}

// Mounted reports whether the directory exists.
func (d *CredentialsDir) Mounted() (bool, error) {
	if d.Path == "" {
		return false, nil
	}
	switch info, err := os.Stat(d.Path); {
	case errors.Is(err, fs.ErrNotExist):
		return false, nil
	case err != nil:
		return false, Usagef("--credentials-dir: %s", err)
	case !info.IsDir():
		return false, Usagef("--credentials-dir %s is not a directory", d.Path)
	}
	return true, nil
}

// Fill sets each empty setting in files to the path of the corresponding file in the directory. It
// returns the names of the files that were needed but do not exist.
func (d *CredentialsDir) Fill(files map[string]*string) (lacking []string) {
	for _, name := range []string{CredentialCert, CredentialKey, CredentialCA, CredentialToken} {
		setting, wanted := files[name]
		if !wanted || *setting != "" {
			continue
		}
		path := filepath.Join(d.Path, name)
		if _, err := os.Stat(path); errors.Is(err, fs.ErrNotExist) {
			lacking = append(lacking, name)
			continue
		}
		*setting = path // An unreadable file is reported later, when it is opened.
	}
	return lacking
}

// Require is like Fill, but returns an error if the directory exists and lacks a needed file.
func (d *CredentialsDir) Require(files map[string]*string) error {
	if mounted, err := d.Mounted(); !mounted {
		return err
	}
	if lacking := d.Fill(files); len(lacking) > 0 {
		return Usagef("--credentials-dir %s lacks %s: it needs %s, %s, %s and %s", d.Path, strings.Join(lacking, " and "),
			CredentialCert, CredentialKey, CredentialCA, CredentialToken)
	}
	return nil
}
