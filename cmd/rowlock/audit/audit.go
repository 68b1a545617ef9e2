package audit

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/rowlock/rowlock/cmd/rowlock/cli"
	"github.com/rowlock/rowlock/internal/auditlog"
	"github.com/rowlock/rowlock/internal/render"
	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

// Command returns the 'rowlock audit' command.
func Command(p *cli.Program) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "audit",
		Short: "Read and verify the audit log",
		Long: `Read and verify the audit log.

The audit log records who changed queues, schedules, tasks, members and tokens. Each record is committed
atomically with its change. Enqueueing and finishing tasks are not audited.

The cluster keeps up to 50,000 records for up to 400 days. Servers started with --audit-file also write them
to a file.`,
		Example: `  rowlock audit list --target billing
  rowlock audit tail
  rowlock audit verify`,
	}
	cmd.AddCommand(listCommand(p), tailCommand(p), exportCommand(p), verifyCommand(p))
	return cmd
}

func listCommand(p *cli.Program) *cobra.Command {
	cmd := &cobra.Command{
		Use:     "list",
		Short:   "List audit records, newest first",
		Example: "  rowlock audit list --action purge --target billing\n  rowlock audit list --who ada --since 2030-01-31T08:00:00Z",
		Args:    cli.Args(0, 0),
	}
	connect, out := p.ClientFlags(cmd.Flags()), p.OutputFlag(cmd)
	limit := cmd.Flags().Int("limit", 100, "maximum number of results")
	all := cmd.Flags().Bool("all", false, "list all records")
	who := cmd.Flags().String("who", "", "filter by a substring of the caller's name")
	action := cmd.Flags().String("action", "", "filter by a substring of the action, such as purge")
	target := cmd.Flags().String("target", "", "filter by a task ID or a substring of the target, such as a queue name")
	since := cmd.Flags().String("since", "", "earliest time to include, such as 2030-01-31T08:00:00Z or 7d (ago)")
	cmd.PreRunE = func(*cobra.Command, []string) error {
		if *limit < 1 {
			return cli.Usagef("--limit %d: want at least 1", *limit)
		}
		return cli.AtMostOne(cmd.Flags(), "limit", "all")
	}
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		req := &rowlockv1.ListAuditRequest{Who: *who, Action: *action, Target: *target}
		earliest, err := cli.PastTime("since", *since, p.Now())
		if err != nil {
			return err
		}
		if !earliest.IsZero() {
			req.Since = timestamppb.New(earliest)
		}
		return connect.Run(cmd, func(ctx context.Context, c *cli.Connection) error {
			items := cli.NewList(out, render.Audit)
			for left := *limit; *all || left > 0; {
				if req.Limit = cli.PageSize; !*all {
					req.Limit = uint32(min(left, cli.PageSize))
				}
				page, err := c.AccessAPI.ListAudit(ctx, req)
				if err != nil {
					return err
				}
				if err := items.Page(render.NewAuditRecords(page.GetRecords())); err != nil {
					return err
				}
				left -= len(page.GetRecords())
				if req.Before = page.GetNext(); req.Before == 0 {
					break
				}
			}
			return items.Close("No matching audit records.")
		})
	}
	return cmd
}

// follow calls fn for each page of records after the given sequence number, oldest first. If wait is set, it polls for new records until
// ctx is cancelled.
func follow(ctx context.Context, c *cli.Connection, after uint64, wait bool, fn func(*rowlockv1.ListAuditResponse) error) error {
	const every = time.Second
	for {
		page, err := c.AccessAPI.ListAudit(ctx, &rowlockv1.ListAuditRequest{After: &after, Limit: cli.PageSize})
		if err != nil {
			return err
		}
		if err := fn(page); err != nil {
			return err
		}
		if n := len(page.GetRecords()); n > 0 {
			after = page.GetRecords()[n-1].GetSequence()
		}
		switch {
		case page.GetNext() != 0:
			continue
		case !wait:
			return nil
		}
		select {
		case <-time.After(every):
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

func tailCommand(p *cli.Program) *cobra.Command {
	cmd := &cobra.Command{
		Use:     "tail",
		Short:   "Stream audit records as JSON lines",
		Example: "  rowlock audit tail | jq 'select(.action == \"purge queue\")'",
		Args:    cli.Args(0, 0),
	}
	connect := p.ClientFlags(cmd.Flags())
	lines := cmd.Flags().IntP("lines", "n", 10, "number of recent records to print first")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		if *lines < 0 {
			return cli.Usagef("--lines %d: want 0 or more", *lines)
		}
		return connect.Run(cmd, func(ctx context.Context, c *cli.Connection) error {
			newest, err := c.AccessAPI.ListAudit(ctx, &rowlockv1.ListAuditRequest{Limit: 1})
			if err != nil {
				return err
			}
			after := uint64(0)
			for _, r := range newest.GetRecords() {
				after = r.GetSequence() - min(r.GetSequence(), uint64(*lines))
			}
			err = follow(ctx, c, after, true, func(page *rowlockv1.ListAuditResponse) error {
				return auditlog.WriteLines(cli.Exact(p.Stdout), render.NewAuditRecords(page.GetRecords()))
			})
			if errors.Is(err, context.Canceled) { // Ctrl-C is the normal way to stop.
				return nil
			}
			return err
		})
	}
	return cmd
}

func exportCommand(p *cli.Program) *cobra.Command {
	cmd := &cobra.Command{
		Use:     "export",
		Short:   "Export all audit records as JSON lines, oldest first",
		Example: "  rowlock audit export > audit.jsonl",
		Args:    cli.Args(0, 0),
	}
	connect := p.ClientFlags(cmd.Flags())
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		return connect.Run(cmd, func(ctx context.Context, c *cli.Connection) error {
			return follow(ctx, c, 0, false, func(page *rowlockv1.ListAuditResponse) error {
				return auditlog.WriteLines(cli.Exact(p.Stdout), render.NewAuditRecords(page.GetRecords()))
			})
		})
	}
	return cmd
}

func verifyCommand(p *cli.Program) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "verify [FILE...]",
		Short: "Check that no audit record was modified or removed",
		Long: `Check that no audit record was modified or removed. Each record's hash covers the previous record.

Without arguments, the command checks the cluster's records. To check files from 'audit export' or
--audit-file, list them oldest first. The first record is trusted.`,
		Example: "  rowlock audit verify\n  rowlock audit verify audit.jsonl.1 audit.jsonl",
		Args:    cli.Args(0, -1),
	}
	connect := p.ClientFlags(cmd.Flags())
	cmd.RunE = func(cmd *cobra.Command, files []string) error {
		var c auditlog.Chain
		if len(files) > 0 {
			for _, file := range files {
				if err := c.AddFile(file); err != nil {
					return cli.Exitf(cli.ExitFailed, "%s: %s", file, err)
				}
			}
			return report(p, &c)
		}
		return connect.Run(cmd, func(ctx context.Context, conn *cli.Connection) error {
			err := follow(ctx, conn, 0, false, func(page *rowlockv1.ListAuditResponse) error {
				list := render.NewAuditRecords(page.GetRecords())
				if _, count := c.Verified(); count == 0 && len(list) > 0 && list[0].Sequence == page.GetFirst() {
					c.Begin(page.GetHashBeforeFirst())
				}
				return c.Add(list...)
			})
			if err != nil {
				return err
			}
			return report(p, &c)
		})
	}
	return cmd
}

func report(p *cli.Program, c *auditlog.Chain) error {
	first, count := c.Verified()
	if count == 0 {
		_, err := fmt.Fprintln(p.Stdout, "No audit records.")
		return err
	}
	_, err := fmt.Fprintf(p.Stdout, "%s from %d to %d verified.\n", render.Count(count, "record"), first, first+count-1)
	return err
}
