package cli

import (
	"fmt"

	"github.com/spf13/pflag"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/client/keyring"
	"github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/task/filter"
)

// PayloadKeys is the value of --payload-keys.
type PayloadKeys struct{ file string }

const payloadKeys = "payload-keys"

// Add registers the flag for a command that sends or shows payloads. Export commands omit it,
// because they leave payloads encrypted.
func (k *PayloadKeys) Add(flags *pflag.FlagSet) {
	flags.StringVar(&k.file, payloadKeys, "", "key file for payload and result encryption (see 'rowlock key')")
	Settings(flags, payloadKeys)
}

// File returns the path of the key file, or "" if none was given.
func (k *PayloadKeys) File() string { return k.file }

// Codec opens the key file. It returns nil if none was given.
func (k *PayloadKeys) Codec() (client.Codec, error) {
	if k.file == "" {
		return nil, nil // Payloads are sent unencrypted.
	}
	keys, err := keyring.Open(k.file)
	if err != nil {
		return nil, Usagef("--%s: %s", payloadKeys, err)
	}
	return keys, nil
}

// PayloadKeys registers --payload-keys.
func (f *ClientFlags) PayloadKeys(flags *pflag.FlagSet) { f.payloadKeys.Add(flags) }

// warnEncryptedFilter warns once if a request filters on the payload while payload keys are
// configured. The servers cannot read encrypted payloads, so the filter would silently fail to
// match them.
func (f *ClientFlags) warnEncryptedFilter(request any) {
	if f.warnedEncrypted || (f.payloadKeys.file == "" && f.p.Getenv(EnvName(payloadKeys)) == "") {
		return
	}
	where := ""
	switch r := request.(type) {
	case *rowlockv1.SearchTasksRequest:
		where = filter.And(filter.Search(r.GetText()), r.GetWhere())
	case interface{ GetWhere() string }:
		where = r.GetWhere()
	case interface{ GetSelection() *rowlockv1.Selection }:
		where = r.GetSelection().GetWhere()
	}
	if where == "" {
		return
	}
	if parsed, err := filter.Compile(where); err == nil && parsed.NeedsPayload() {
		f.warnedEncrypted = true
		fmt.Fprintln(f.p.Stderr, "Filters cannot match fields in encrypted payloads, because the servers cannot read them. "+
			"Filter by kind or labels instead.")
	}
}
