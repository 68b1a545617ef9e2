package cli

import (
	"fmt"

	"github.com/spf13/pflag"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/client/keyring"
	"github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/task/filter"
)

// PayloadKeys is --payload-keys.
type PayloadKeys struct{ file string }

const payloadKeys = "payload-keys"

// Add adds the flag to those of a command that sends payloads, or shows them. Exports don't have it: they keep what is encrypted so.
func (k *PayloadKeys) Add(flags *pflag.FlagSet) {
	flags.StringVar(&k.file, payloadKeys, "", "key file for payload and result encryption (see 'rowlock key')")
	Settings(flags, payloadKeys)
}

// File is the file that was given; empty: none.
func (k *PayloadKeys) File() string { return k.file }

// Codec opens the file; nil: there is none.
func (k *PayloadKeys) Codec() (client.Codec, error) {
	if k.file == "" {
		return nil, nil // payloads travel as they are, and nothing is wrong
	}
	keys, err := keyring.Open(k.file)
	if err != nil {
		return nil, Usagef("--%s: %s", payloadKeys, err)
	}
	return keys, nil
}

// PayloadKeys gives a command --payload-keys.
func (f *ClientFlags) PayloadKeys(flags *pflag.FlagSet) { f.keys.Add(flags) }

// tellBlind says that a filter can't see what is encrypted, where it is known that something may be: it would match nothing in silence.
func (f *ClientFlags) tellBlind(request any) {
	if f.toldBlind || f.keys.file == "" && f.p.Getenv(EnvName(payloadKeys)) == "" {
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
		f.toldBlind = true
		fmt.Fprintln(f.p.Stderr, "Filters cannot match fields in encrypted payloads, because the servers cannot read them. "+
			"Filter by kind or labels instead.")
	}
}
