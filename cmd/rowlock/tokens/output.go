package tokens

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/spf13/pflag"
	"google.golang.org/grpc/codes"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/cmd/rowlock/cli"
	"github.com/rowlock/rowlock/internal/base/advice"
	"github.com/rowlock/rowlock/internal/render"
	"github.com/rowlock/rowlock/rpc/access"
	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

// tokenOutput is the destination of a new token: a file, or stdout.
type tokenOutput struct {
	file    string
	replace bool // the file may exist
}

func (o *tokenOutput) add(flags *pflag.FlagSet) {
	flags.StringVar(&o.file, "out", "", "write the token to this file instead of stdout; a new file is readable only by you")
}

// check rejects an unusable path without contacting the cluster.
func (o *tokenOutput) check() error {
	if o.file == "" {
		return nil
	}
	if info, err := os.Lstat(o.file); err == nil && !o.replace {
		return cli.Exitf(cli.ExitRefused, "--out %s already exists: choose another file", o.file)
	} else if err == nil && !info.Mode().IsRegular() {
		return cli.Exitf(cli.ExitRefused, "--out %s is not a regular file: choose another file", o.file)
	}
	if _, err := os.Stat(filepath.Dir(o.file)); err != nil {
		return cli.Usagef("--out: %s", err)
	}
	return nil
}

// created is the JSON and YAML output for a new token.
type created struct {
	render.Token
	ID     string `json:"id"`
	Secret string `json:"token,omitempty"`
	File   string `json:"file,omitempty"`
}

// registerFunc sends the hash and ID of a new token to the cluster.
type registerFunc func(hash, id string) (*rowlockv1.Token, error)

// issue generates a token, registers it and outputs it. In table format, stdout receives only the
// token.
func (o *tokenOutput) issue(ctx context.Context, p *cli.Program, c *cli.Connection, out *cli.Output, register registerFunc) error {
	// Report bad credentials and an unreachable cluster now, while it is certain that nothing has
	// changed.
	if _, err := c.AccessAPI.WhoAmI(ctx, &rowlockv1.WhoAmIRequest{}); err != nil {
		return err
	}
	view, err := o.generate(p, register)
	if err != nil {
		return err
	}
	if !out.People() {
		return out.Print(view, nil)
	}
	if o.file == "" {
		if _, err := fmt.Fprintln(p.Stdout, view.Secret); err != nil {
			return err
		}
	}
	fmt.Fprintf(p.Stderr, "%s: %s, until %s.\n", view.Name, view.May(), view.Tokens[len(view.Tokens)-1].Until(p.Now()))
	if o.file == "" {
		fmt.Fprintln(p.Stderr, "Save the token now: it will not be shown again.")
	}
	return nil
}

// generate creates and registers a token. Invariant: a token that the cluster may have accepted is
// never discarded. With --out, it is on disk before the request is sent, so it survives even if
// this process is killed.
func (o *tokenOutput) generate(p *cli.Program, register registerFunc) (created, error) {
	token, id := access.NewToken()
	hash := access.HashOf(token).String()
	if o.file == "" {
		t, err := register(hash, id)
		if err != nil && !rejected(err) {
			fmt.Fprintln(p.Stdout, token)
			err = fmt.Errorf("%w; the printed token may be active: test it with 'rowlock token whoami'", err)
		}
		return created{Token: render.NewToken(t), ID: id, Secret: token}, err
	}
	staged, err := cli.StageFile(o.file, []byte(token+"\n"), 0o600, true)
	if err != nil {
		return created{}, fmt.Errorf("cannot write --out %s, so no token was changed: %w", o.file, err)
	}
	t, err := register(hash, id)
	if rejected(err) {
		staged.Discard()
		return created{}, err
	}
	if err != nil {
		return created{}, fmt.Errorf(
			"%w; the new token may be active: move its file to %s if this succeeds: rowlock token whoami --token-file %s",
			err, o.file, advice.ShellWord(staged.Temp))
	}
	if err := staged.Commit(); err != nil {
		return created{}, cli.Exitf(cli.ExitFailed, "the new token is active and saved in %s, but replacing %s failed: %s",
			staged.Temp, o.file, err)
	}
	return created{Token: render.NewToken(t), ID: id, File: o.file}, nil
}

// rejected reports whether an error proves that the request had no effect. Unauthenticated does
// not: it is also the response to a retry after the first attempt has rotated the caller's own
// token.
func rejected(err error) bool {
	response, ok := errors.AsType[*client.Error](err)
	if !ok {
		return false
	}
	switch response.Code {
	case codes.InvalidArgument, codes.NotFound, codes.AlreadyExists, codes.PermissionDenied,
		codes.FailedPrecondition, codes.ResourceExhausted:
		return true
	}
	return false
}
