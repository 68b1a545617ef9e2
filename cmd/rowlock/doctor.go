package main

import (
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/rowlock/rowlock/cmd/rowlock/cli"
	"github.com/rowlock/rowlock/internal/doctor"
	"github.com/rowlock/rowlock/internal/render"
)

func doctorCommand(p *cli.Program) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "doctor",
		Short: "Diagnose cluster problems and suggest fixes",
		Long: `Diagnose cluster problems and suggest fixes.

The command checks DNS, ports, TLS, health, versions and clocks for every member. It reads disk usage, fsync
latency and backup age from their metrics. --data-dir also checks a local directory's free space, permissions
and fsync latency, using a small temporary file. Nothing else is modified.

It also warns of cluster limits and queue quotas that are at least 80% used, and of tokens that expire within
14 days. With an admin token, it warns if the members differ in tokens, client certificates, backups or
archiving. A check that could not be made is rated unknown.

On a worker or producer host, use --client-only to skip checks that need the members' network.
A simple check gets 3 seconds. On a slow host or link, allow more with --call-timeout.

The exit code is 1 if any finding is rated bad. Warnings do not affect it.`,
		Example: "  rowlock doctor --addr rowlock-0.rowlock:7300\n  rowlock doctor --client-only\n  rowlock doctor --data-dir /var/lib/rowlock -o json",
		Args:    cli.Args(0, 0),
	}
	connect := p.ClientFlags(cmd.Flags())
	out := p.OutputFlag(cmd)
	connect.PayloadKeys(cmd.Flags())
	dir := cmd.Flags().String("data-dir", "", "also check this local data directory")
	clientOnly := cmd.Flags().Bool("client-only", false, "check only DNS, API ports, TLS, health, versions and clocks")
	cli.Settings(cmd.Flags(), "data-dir")
	cmd.AddCommand(securityCommand(p))
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		d, err := p.Doctor(connect)
		if err != nil {
			return err
		}
		d.DataDir = *dir
		d.ClientOnly = *clientOnly
		d.Examine(cmd.Context())
		return printFindings(p, out, d)
	}
	return cmd
}

// printFindings prints the findings, followed in table output by the suggested fixes. It returns an
// error if any finding is bad.
func printFindings(p *cli.Program, out *cli.Output, d *doctor.Doctor) error {
	if err := out.Print(d.Findings, func(t *render.Table) {
		t.Head("grade", "check", "subject", "found")
		for _, f := range d.Findings {
			t.Row(string(f.Grade), displayName(f.Check), displayName(f.Subject), f.Found)
		}
	}); err != nil {
		return err
	}
	bad := d.Count(doctor.Bad)
	warnings := d.Count(doctor.Warning)
	if out.People() {
		printFixes(p.Stdout, d.Findings)
		fmt.Fprintf(p.Stdout, "\n%s, %s, %s\n", render.Count(len(d.Findings), "finding"), render.Count(warnings, "warning"), fmt.Sprintf("%d bad", bad))
	}
	if bad > 0 {
		return cli.Exitf(cli.ExitFailed, "%d of %d findings are bad", bad, len(d.Findings))
	}
	return nil
}

// printFixes prints the suggested fixes. A finding that several members share is printed once.
func printFixes(w io.Writer, findings []doctor.Finding) {
	same := map[doctor.Finding][]string{}
	var order []doctor.Finding
	for _, f := range findings {
		if f.Fix == "" {
			continue
		}
		subject := f.Subject
		f.Subject = ""
		if same[f] == nil {
			order = append(order, f)
		}
		same[f] = append(same[f], subject)
	}
	for _, f := range order {
		fmt.Fprintf(w, "\n%s: %s: %s\n  fix: %s\n", f.Grade, findingTitle(f.Check, same[f]), render.Plain(f.Found), f.Fix)
	}
}

// displayName returns the name to show for a check or subject. JSON and YAML output call the
// cluster "group".
func displayName(word string) string {
	if word == "group" {
		return "cluster"
	}
	return word
}

// findingTitle returns a phrase that names a check and its subjects.
func findingTitle(check string, subjects []string) string {
	of := displayName(strings.Join(subjects, ", "))
	switch {
	case check == "archive" && of == "log":
		return "log archive"
	case check == "group" && of == "cluster":
		return "ID of the cluster"
	case check == "group", slices.Contains([]string{"proof", "log", "history"}, of): // such as "quorum of the cluster"
		return of + " of the " + displayName(check)
	case of == "cluster":
		return check + " of the cluster"
	case check == "member", check == "port": // such as "port API n1:7300"
		return check + " " + of
	case check == "degraded":
		return "member " + of
	case check == "data":
		return "data directory " + of
	}
	return check + " of " + of
}
