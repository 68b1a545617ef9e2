package kubernetes

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/proto"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/cmd/rowlock/cli"
	"github.com/rowlock/rowlock/rpc/access"
	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

// startPatience lets the members start. If they take longer, Kubernetes restarts the command.
const startPatience = 2 * time.Minute

func tokensCommand(p *cli.Program, open func(p *cli.Program, namespace string) (*generator, error)) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "tokens SECRET=ROLE...",
		Short: "Create tokens in the cluster and store them in Secrets",
		Long: `Create a token with ROLE on all queues, name it SECRET, and store it under the key 'token' of that Secret.

The command waits for the cluster to start, but fails at once if the cluster rejects its credentials. It replaces the
token in a generated Secret only if the cluster does not know it, for example after the volumes were deleted. If the
Secret is missing but the name exists, the token is rotated, and the old one stays valid for a day. The command fails
instead if that name has any role other than ROLE.`,
		Example: "  rowlock kubernetes tokens --namespace rowlock rowlock-worker-token=worker rowlock-prometheus-token=viewer",
		Args:    cli.Args(1, 100),
	}
	connect := p.ClientFlags(cmd.Flags())
	namespace := cmd.Flags().String("namespace", "", "namespace of the Secrets")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		for _, arg := range args {
			if name, role, _ := strings.Cut(arg, "="); name == "" || role == "" {
				return cli.Usagef("%q: want SECRET=ROLE, such as rowlock-worker-token=worker", arg)
			}
		}
		g, err := open(p, *namespace)
		if err != nil {
			return err
		}
		return connect.RunWhenReady(cmd, startPatience, func(ctx context.Context, c *cli.Connection) (ready bool, err error) {
			known, err := listTokens(ctx, c.AccessAPI)
			if errors.Is(err, client.ErrDenied) { // If the credentials are being replaced, the Job's restart tries again.
				return false, fmt.Errorf("the cluster rejected this command's credentials, which must be the bootstrap token or an admin's: %w", err)
			}
			ready = err == nil
			for i := 0; err == nil && i < len(args); i++ {
				name, role, _ := strings.Cut(args[i], "=")
				err = g.token(ctx, c.AccessAPI, known, name, role)
			}
			return ready, err
		})
	}
	return cmd
}

func listTokens(ctx context.Context, api rowlockv1.AccessServiceClient) (tokens []*rowlockv1.Token, err error) {
	for cursor := ""; ; {
		response, err := api.ListTokens(ctx, &rowlockv1.ListTokensRequest{Limit: 1000, Cursor: cursor})
		if err != nil {
			return nil, err
		}
		tokens = append(tokens, response.GetTokens()...)
		cursor = response.GetNextCursor()
		if cursor == "" {
			return tokens, nil
		}
	}
}

// token makes sure that a Secret has a valid token. It never registers the Secret's existing token,
// which may have been revoked.
func (g *generator) token(ctx context.Context, api rowlockv1.AccessServiceClient, known []*rowlockv1.Token, name, role string) error {
	secret, generated, err := g.open(ctx, name)
	if err != nil || !generated {
		return err
	}
	var existing *rowlockv1.Token
	for _, t := range known {
		if t.GetName() == name {
			existing = t
		}
		for _, s := range t.GetSecrets() {
			if bytes.Contains(secret.Data[cli.CredentialToken], []byte("_"+s.GetId()+"_")) {
				return nil
			}
		}
	}
	token, id := access.NewToken()
	hash := access.HashOf(token).String()
	if existing != nil {
		if err := checkRole(existing, role); err != nil {
			return err
		}
		_, err = api.RotateToken(ctx, &rowlockv1.RotateTokenRequest{Name: name, Hash: hash, Id: id, OverlapSeconds: proto.Float64(day.Seconds())})
	} else {
		_, err = api.CreateToken(ctx, &rowlockv1.CreateTokenRequest{
			Name: name, Hash: hash, Id: id, Grants: []*rowlockv1.Grant{{Role: role}}, Description: "stored in the Kubernetes Secret " + name,
		})
	}
	if err != nil {
		return err
	}
	secret.Data[cli.CredentialToken] = []byte(token + "\n")
	return g.write(ctx, secret)
}

// checkRole refuses to rotate a token that has more rights than the Secret is meant to have, or
// other ones. A token whose queues an administrator has restricted is accepted.
func checkRole(t *rowlockv1.Token, role string) error {
	for _, g := range t.GetGrants() {
		if !strings.EqualFold(g.GetRole(), strings.TrimSpace(role)) {
			return cli.Exitf(cli.ExitRefused, "token %s already exists with the role %s, not %s: revoke it, or choose another name for the Secret",
				t.GetName(), g.GetRole(), role)
		}
	}
	return nil
}
