package certs

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/rowlock/rowlock/cert"
	"github.com/rowlock/rowlock/cmd/rowlock/cli"
	"github.com/rowlock/rowlock/input"
	"github.com/rowlock/rowlock/internal/render"
)

const year = 365 * 24 * time.Hour

// Command returns the 'rowlock cert' command.
func Command(p *cli.Program) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "cert",
		Short: "Create TLS certificates for members and clients",
		Long: `Create TLS certificates for members and clients.

You can use your own PKI instead. A member certificate must be valid for both server and client authentication, and
must have the URI ` + cert.MemberURI + ` among its subject alternative names.`,
		Example: `  rowlock cert init
  rowlock cert issue --member --host rowlock.example.com --name server
  rowlock cert issue --name billing`,
	}
	cmd.AddCommand(initCommand(p), issueCommand(p), showCommand(p))
	return cmd
}

// issued is the output of 'rowlock cert init' and 'rowlock cert issue'.
type issued struct {
	Certificate string    `json:"certificate"`
	Key         string    `json:"key"`
	Until       time.Time `json:"until"`
}

func (i issued) print(out *cli.Output) error {
	return out.Print(i, func(t *render.Table) {
		t.Pair("certificate", i.Certificate)
		t.Pair("key", i.Key)
		t.Pair("until", i.Until.Format(time.RFC3339))
	})
}

func initCommand(p *cli.Program) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "init",
		Short: "Create a certificate authority (CA)",
		Long: `Create a certificate authority (CA) for a cluster. Copy ca.pem to every member and client. Store ca.key outside
the cluster: members do not need it, and anyone who has it can act as a member.`,
		Example: "  rowlock cert init --dir /root/rowlock-ca",
		Args:    cli.Args(0, 0),
	}
	dir := cmd.Flags().String("dir", ".", "directory for ca.pem and ca.key; created if missing")
	valid := cli.Days(10 * year)
	cmd.Flags().Var(&valid, "valid", "validity period of the CA, such as 3650d")
	out := p.OutputFlag(cmd)
	cmd.RunE = func(*cobra.Command, []string) error {
		now := p.Now()
		if err := checkValid(valid); err != nil {
			return err
		}
		_, pair, err := cert.NewAuthority("Rowlock "+now.UTC().Format(time.DateOnly), now, time.Duration(valid))
		if err != nil {
			return err
		}
		view, err := writePair(*dir, "ca", pair, false)
		if err != nil {
			return err
		}
		return view.print(out)
	}
	return cmd
}

func issueCommand(p *cli.Program) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "issue",
		Short: "Issue a certificate to a member or a client",
		Long: `Issue a certificate to a member or a client. The command signs it with the CA from 'rowlock cert init' and writes
NAME.pem and NAME.key.

A member certificate lists the host names and IP addresses that clients connect to. All members can share one.

To renew a certificate, issue it again with --replace. It keeps its hosts unless you pass --host, and the files keep
their owner and permissions. Servers reload it within 10 seconds, and clients when they next connect.`,
		Example: `  rowlock cert issue --member --host n1.example.com,n2.example.com,n3.example.com --name server
  rowlock cert issue --name billing --valid 90d`,
		Args: cli.Args(0, 0),
	}
	dir := cmd.Flags().String("dir", ".", "directory for the certificate and key; created if missing")
	authority := cmd.Flags().String("ca", "", "directory that contains ca.pem and ca.key (default: --dir)")
	name := cmd.Flags().String("name", "", "base name of the files, and the client name in a client certificate")
	member := cmd.Flags().Bool("member", false, "issue a member certificate instead of a client certificate")
	hosts := cmd.Flags().StringSlice("host", nil, "DNS names and IP addresses of a member; localhost and 127.0.0.1 are always included")
	replace := cmd.Flags().Bool("replace", false, "renew the certificate, replacing the existing files")
	valid := cli.Days(year)
	cmd.Flags().Var(&valid, "valid", "validity period of the certificate, such as 90d")
	out := p.OutputFlag(cmd)
	cmd.RunE = func(*cobra.Command, []string) error {
		request := cert.Request{Identity: cert.Identity{Member: *member}, Valid: time.Duration(valid)}
		switch {
		case *name == "" || *name == "ca" || filepath.Base(*name) != *name:
			return cli.Usagef("--name %q: use a file name other than ca, such as server or billing", *name)
		case !*member && len(*hosts) > 0:
			return cli.Usagef("--host requires --member")
		case *member:
			request.Hosts = mergeHosts([]string{"localhost", "127.0.0.1", "::1"}, *hosts)
		default:
			request.Identity.Client = *name
		}
		if err := checkValid(valid); err != nil {
			return err
		}
		if *replace {
			if err := renew(p, &request, filepath.Join(*dir, *name+".pem"), len(*hosts) == 0); err != nil {
				return err
			}
		}
		if *authority == "" {
			*authority = *dir
		}
		a, err := openAuthority(*authority)
		if err != nil {
			return err
		}
		pair, err := a.Issue(request, p.Now())
		if err != nil {
			return cli.Usagef("%s", err)
		}
		view, err := writePair(*dir, *name, pair, *replace)
		if err != nil {
			return err
		}
		return view.print(out)
	}
	return cmd
}

// renew compares a request with the certificate that it replaces. With keepHosts it copies the
// hosts; otherwise it reports dropped ones.
func renew(p *cli.Program, request *cert.Request, file string, keepHosts bool) error {
	text, err := input.ReadFile(file)
	if errors.Is(err, os.ErrNotExist) {
		if request.Identity.Member && keepHosts {
			fmt.Fprintf(p.Stderr, "Warning: %s does not exist and --host is not set: the certificate is valid for localhost only.\n", file)
		}
		return nil
	}
	if err != nil {
		return err
	}
	chain, err := cert.ParseCerts(text)
	switch {
	case err != nil && request.Identity.Member && keepHosts:
		return cli.Usagef("cannot read the hosts from %s (%s): pass --host", file, err)
	case len(chain) == 0:
		return nil
	case !request.Identity.Member && cert.Members(chain[0]) == nil:
		return cli.Usagef("%s is a member certificate: add --member to renew it", file)
	case !request.Identity.Member:
		return nil
	}
	all := mergeHosts(request.Hosts, describe(file, chain[0]).Hosts)
	if keepHosts {
		request.Hosts = all
	} else if dropped := all[len(request.Hosts):]; len(dropped) > 0 {
		fmt.Fprintf(p.Stderr, "Warning: the new certificate is no longer valid for %s.\n", strings.Join(dropped, ", "))
	}
	return nil
}

// mergeHosts appends the hosts that the list does not contain yet.
func mergeHosts(list, more []string) []string {
	for _, host := range more {
		host = strings.TrimSpace(host)
		if host != "" && !slices.Contains(list, host) {
			list = append(list, host)
		}
	}
	return list
}

func checkValid(d cli.Days) error {
	if time.Duration(d) < time.Minute {
		return cli.Usagef("--valid %s: must be at least 1m", time.Duration(d))
	}
	return nil
}

func openAuthority(dir string) (*cert.Authority, error) {
	var pair cert.Pair
	var err error
	for name, to := range map[string]*[]byte{"ca.pem": &pair.Cert, "ca.key": &pair.Key} {
		if *to, err = input.ReadFile(filepath.Join(dir, name)); errors.Is(err, os.ErrNotExist) {
			return nil, cli.Exitf(cli.ExitNotFound,
				"%s has no %s: create a CA with 'rowlock cert init', or set --ca to its directory", dir, name)
		} else if err != nil {
			return nil, err
		}
	}
	a, err := cert.ParseAuthority(pair)
	if err != nil {
		return nil, fmt.Errorf("read the CA in %s: %w", dir, err)
	}
	return a, nil
}

// writePair writes NAME.key and then NAME.pem. A program that reloads the files between the two
// writes finds that they do not match, and keeps its current pair.
func writePair(dir, name string, pair cert.Pair, replace bool) (issued, error) {
	view := issued{Certificate: filepath.Join(dir, name+".pem"), Key: filepath.Join(dir, name+".key")}
	certs, err := cert.ParseCerts(pair.Cert)
	if err != nil {
		return view, err
	}
	view.Until = certs[0].NotAfter.UTC()
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return view, fmt.Errorf("--dir: %w", err)
	}
	files := []struct {
		path string
		text []byte
		mode os.FileMode
	}{{view.Key, pair.Key, 0o600}, {view.Certificate, pair.Cert, 0o644}}
	if !replace {
		for _, f := range files {
			if _, err := os.Lstat(f.path); err == nil {
				return view, cli.Exitf(cli.ExitRefused,
					"%s already exists: choose another --name or --dir, or pass --replace to renew a certificate", f.path)
			}
		}
	}
	var staged []*cli.StagedFile // write both before replacing either, so that a full disk cannot leave a mismatched pair
	for _, f := range files {
		s, err := cli.StageFile(f.path, f.text, f.mode, true)
		if err != nil {
			return view, err
		}
		defer s.Discard()
		staged = append(staged, s)
	}
	for _, s := range staged {
		if err := s.Commit(); err != nil {
			return view, err
		}
	}
	return view, nil
}
