// Package keys implements 'rowlock key', which manages payload encryption keys. The keys are never
// sent to a server.
//
// This package is not for applications; see docs/reference/go-packages.md.
package keys

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/rowlock/rowlock/client/keyring"
	"github.com/rowlock/rowlock/cmd/rowlock/cli"
	"github.com/rowlock/rowlock/internal/render"
	"github.com/rowlock/rowlock/store/scratch"
)

// Command returns the 'rowlock key' command.
func Command(p *cli.Program) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "key",
		Short: "Manage payload encryption keys",
		Long: `Manage the keys that encrypt payloads and results.

Pass the key file with --payload-keys to programs that enqueue, run or read tasks. Servers do not need it. The
first key in the file encrypts, and any key can decrypt.

To rotate without downtime, run 'key add' and distribute the file, then run 'key use' and distribute it again.
Programs reload the file within 10 seconds.`,
		Example: `  rowlock key create payload.keys
  rowlock key add payload.keys
  rowlock key use payload.keys 74bf8169c007be9c`,
	}
	cmd.AddCommand(createCommand(p), addCommand(p), useCommand(p), removeCommand(p), showCommand(p))
	return cmd
}

func createCommand(p *cli.Program) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "create FILE",
		Short: "Create a key file",
		Long: `Create a key file that only its owner can read. An existing file is never overwritten.

Encrypted data cannot be recovered without its key. Keep a copy of the file separate from the cluster and its
backups.`,
		Example: "  rowlock key create payload.keys",
		Args:    cli.Args(1, 1),
	}
	out := p.OutputFlag(cmd)
	cmd.RunE = func(_ *cobra.Command, args []string) error {
		keys := []*keyring.Key{keyring.NewKey(p.Now())}
		if err := cli.NewFile(args[0], keyring.Format(keys), 0o600); err != nil {
			return err
		}
		return show(out, keys)
	}
	return cmd
}

func addCommand(p *cli.Program) *cobra.Command {
	return changeCommand(p, &cobra.Command{
		Use:     "add FILE",
		Short:   "Add a key, for decryption only until 'rowlock key use'",
		Example: "  rowlock key add payload.keys",
		Args:    cli.Args(1, 1),
	}, func(keys []*keyring.Key, _ string) ([]*keyring.Key, error) {
		return append(keys, keyring.NewKey(p.Now())), nil
	})
}

func useCommand(p *cli.Program) *cobra.Command {
	return changeCommand(p, &cobra.Command{
		Use:   "use FILE ID",
		Short: "Select the key used for encryption",
		Long: `Select the key used for encryption. The other keys still decrypt.

Distribute the key to all workers first. A task encrypted with it waits until it reaches a worker that has the
key.`,
		Example: "  rowlock key use payload.keys 74bf8169c007be9c",
		Args:    cli.Args(2, 2),
	}, func(keys []*keyring.Key, id string) ([]*keyring.Key, error) {
		i := slices.IndexFunc(keys, func(k *keyring.Key) bool { return k.ID() == id })
		return slices.Insert(slices.Delete(slices.Clone(keys), i, i+1), 0, keys[i]), nil
	})
}

func removeCommand(p *cli.Program) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "remove FILE ID",
		Short: "Remove an unused key",
		Long: `Remove an unused key.

First make sure that no task, result, schedule, batch, backup or export that you need is encrypted with it.`,
		Example: "  rowlock key remove payload.keys 74bf8169c007be9c",
		Args:    cli.Args(2, 2),
	}
	confirm := p.YesFlag(cmd)
	return changeCommand(p, cmd, func(keys []*keyring.Key, id string) ([]*keyring.Key, error) {
		if keys[0].ID() == id {
			return nil, cli.Exitf(cli.ExitRefused, "key %s is the active key: select another with 'rowlock key use' first", id)
		}
		if err := confirm.Ask(true, "remove key %s, making data encrypted with it unreadable", id); err != nil {
			return nil, err
		}
		return slices.DeleteFunc(slices.Clone(keys), func(k *keyring.Key) bool { return k.ID() == id }), nil
	})
}

func showCommand(p *cli.Program) *cobra.Command {
	cmd := &cobra.Command{
		Use:     "show FILE",
		Short:   "List key IDs and show the active key",
		Example: "  rowlock key show payload.keys",
		Args:    cli.Args(1, 1),
	}
	out := p.OutputFlag(cmd)
	cmd.RunE = func(_ *cobra.Command, args []string) error {
		keys, err := open(args[0])
		if err != nil {
			return err
		}
		return show(out, keys)
	}
	return cmd
}

// changeCommand completes a command that modifies the keys in a file and prints them. If the
// command has an ID argument, change receives it after a check that the file has that key.
func changeCommand(p *cli.Program, cmd *cobra.Command, change func(keys []*keyring.Key, id string) ([]*keyring.Key, error)) *cobra.Command {
	out := p.OutputFlag(cmd)
	cmd.RunE = func(_ *cobra.Command, args []string) error {
		path, err := filepath.EvalSymlinks(args[0])
		if err != nil {
			return cli.Exitf(cli.ExitNotFound, "%s: %s", args[0], cli.Cause(err))
		}
		dir, err := os.Open(filepath.Dir(path))
		if err != nil {
			return err
		}
		defer dir.Close()
		if held, err := scratch.Hold(dir); err == nil && !held { // Concurrent changes would overwrite each other.
			return cli.Exitf(cli.ExitRefused, "another process is changing keys in %s", dir.Name())
		}
		keys, err := open(path)
		if err != nil {
			return err
		}
		id := ""
		if len(args) > 1 {
			id = args[1]
			if !slices.ContainsFunc(keys, func(k *keyring.Key) bool { return k.ID() == id }) {
				return cli.Exitf(cli.ExitNotFound, "%s has no key %s: list its keys with 'rowlock key show'", args[0], id)
			}
		}
		if keys, err = change(keys, id); err != nil {
			return err
		}
		was, err := os.Stat(path)
		if err != nil {
			return err
		}
		if err := cli.ReplaceFile(path, keyring.Format(keys), was.Mode().Perm()); err != nil {
			return err
		}
		return show(out, keys)
	}
	return cmd
}

func open(path string) ([]*keyring.Key, error) {
	k, err := keyring.Open(path)
	switch {
	case errors.Is(err, os.ErrNotExist):
		return nil, cli.Exitf(cli.ExitNotFound, "%s: no such file; create one with 'rowlock key create'", path)
	case err != nil:
		return nil, cli.Usagef("%s", err)
	}
	return k.Keys(), nil
}

// keyView describes a key without its secret.
type keyView struct {
	ID       string    `json:"id"`
	Created  time.Time `json:"created"`
	Encrypts bool      `json:"encrypts"`
}

func show(out *cli.Output, keys []*keyring.Key) error {
	list := make([]keyView, len(keys))
	for i, k := range keys {
		list[i] = keyView{ID: k.ID(), Created: k.Created(), Encrypts: i == 0}
	}
	return out.Print(list, func(t *render.Table) {
		t.Head("ID", "CREATED", "USE")
		for _, k := range list {
			use := "decrypts"
			if k.Encrypts {
				use = "encrypts and decrypts"
			}
			t.Row(k.ID, k.Created.Format(time.RFC3339), use)
		}
	})
}
