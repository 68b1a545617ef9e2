package kubernetes

import (
	"context"
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	"github.com/rowlock/rowlock/cmd/rowlock/cli"
	"github.com/rowlock/rowlock/internal/kubeapi"
)

const (
	// generatedLabel marks the Secrets that these commands may change. The chart's _helpers.tpl
	// reads it too.
	generatedLabel = "rowlock/generated"
	apiTimeout     = 15 * time.Second
)

// Command returns the 'rowlock kubernetes' command.
func Command(p *cli.Program) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "kubernetes",
		Short: "Generate credentials for the Helm chart",
		Long: `Generate credentials. The Jobs of the Helm chart run these commands. They work only in a pod whose service
account can create Secrets, and can get and patch the named ones.

Generated Secrets have the label ` + generatedLabel + `. Secrets without it are never changed.`,
		Example: "  rowlock kubernetes secrets --namespace rowlock --token-secret rowlock-token",
	}
	cmd.AddCommand(secretsCommand(p), tokensCommand(p, newGenerator))
	return cmd
}

// secretStore is implemented by kubeapi.Secrets.
type secretStore interface {
	Get(ctx context.Context, name string) (*kubeapi.Secret, error)
	Put(ctx context.Context, secret *kubeapi.Secret) error
}

// generator writes Secrets and reports each change.
type generator struct {
	store secretStore
	out   io.Writer
	now   time.Time
}

func newGenerator(p *cli.Program, namespace string) (*generator, error) {
	if namespace == "" {
		return nil, cli.Usagef("--namespace is required")
	}
	client, err := kubeapi.InPod(p.Getenv, apiTimeout)
	if err != nil {
		return nil, cli.Usagef("%s", err)
	}
	return &generator{store: kubeapi.Secrets{Client: client, Namespace: namespace}, out: p.Stdout, now: p.Now()}, nil
}

// open returns the named Secret, or a new one without data. It returns false if the Secret exists
// but was not generated.
func (g *generator) open(ctx context.Context, name string) (*kubeapi.Secret, bool, error) {
	secret, err := g.store.Get(ctx, name)
	if err != nil {
		return nil, false, fmt.Errorf("read Secret %s: %w", name, err)
	}
	if secret == nil {
		secret = &kubeapi.Secret{Metadata: kubeapi.Metadata{Name: name, Labels: map[string]string{generatedLabel: "true"}}}
	}
	if secret.Data == nil {
		secret.Data = map[string][]byte{}
	}
	generated := secret.Metadata.Labels[generatedLabel] == "true"
	if !generated {
		fmt.Fprintf(g.out, "%s: kept, because it was not generated\n", name)
	}
	return secret, generated, nil
}

func (g *generator) write(ctx context.Context, secret *kubeapi.Secret) error {
	action := "updated"
	if secret.Metadata.ResourceVersion == "" {
		action = "created"
	}
	if err := g.store.Put(ctx, secret); err != nil {
		return fmt.Errorf("write Secret %s: %w", secret.Metadata.Name, err)
	}
	fmt.Fprintf(g.out, "%s: %s\n", secret.Metadata.Name, action)
	return nil
}
