package audit

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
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

The audit log records who changed queues, schedules, tasks, members and tokens, and what changed. Each
record is committed atomically with its change. Enqueueing and finishing tasks are not audited.

An admin sees all records, and an operator those of its own queues.

The cluster keeps up to 50,000 records for up to 400 days, and up to 25,000 older ones of teams that make few
changes. Servers started with --audit-file also write them to a file.`,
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
	connect := p.ClientFlags(cmd.Flags())
	out := p.OutputFlag(cmd)
	page := cli.NewLeaderListing(cmd)
	who := cmd.Flags().String("who", "", "filter by a substring of the caller's name")
	action := cmd.Flags().String("action", "", "filter by a substring of the action, such as purge")
	target := cmd.Flags().String("target", "", "filter by a task ID or a substring of the target, such as a queue name")
	since := cmd.Flags().String("since", "", "earliest time to include, such as 2030-01-31T08:00:00Z or 7d (ago)")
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
			fetch := func(limit uint32, cursor string) ([]render.AuditRecord, cli.PageAnswer, error) {
				return readPage(ctx, c, req, limit, cursor)
			}
			return cli.List(p, page, out, render.Audit, "No matching audit records.", fetch)
		})
	}
	return cmd
}

// readPage reads the records before the cursor, which is a sequence number.
func readPage(
	ctx context.Context, c *cli.Connection, req *rowlockv1.ListAuditRequest, limit uint32, cursor string,
) (records []render.AuditRecord, next cli.NextCursor, err error) {
	req.Limit = limit
	if req.Before, err = strconv.ParseUint(cmp.Or(cursor, "0"), 10, 64); err != nil {
		return nil, "", cli.Usagef("--cursor %q: want the 'next cursor' of a previous listing", cursor)
	}
	resp, err := c.AccessAPI.ListAudit(ctx, req)
	if resp.GetNext() != 0 {
		next = cli.NextCursor(strconv.FormatUint(resp.GetNext(), 10))
	}
	return render.NewAuditRecords(resp.GetRecords()), next, err
}

// follow calls fn for each page of records after the given sequence number, oldest first. If wait
// is set, it polls for new records until ctx is cancelled.
func follow(ctx context.Context, c *cli.Connection, after uint64, wait bool, fn func(*rowlockv1.ListAuditResponse) error) error {
	const every = time.Second
	for {
		page, err := c.AccessAPI.ListAudit(ctx, &rowlockv1.ListAuditRequest{After: &after, Limit: cli.PageSize, IncludeKept: true})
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
			after, err := tailStart(ctx, c, *lines)
			if err != nil {
				return err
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

// tailStart returns the sequence number that precedes the newest lines records. The caller's
// records need not be consecutive.
func tailStart(ctx context.Context, c *cli.Connection, lines int) (uint64, error) {
	for req := (&rowlockv1.ListAuditRequest{}); ; {
		req.Limit = uint32(min(lines, cli.PageSize-1) + 1)
		page, err := c.AccessAPI.ListAudit(ctx, req)
		if err != nil {
			return 0, err
		}
		if len(page.GetRecords()) > lines {
			return page.GetRecords()[lines].GetSequence(), nil
		}
		lines -= len(page.GetRecords())
		req.Before = page.GetNext()
		if req.Before == 0 {
			return 0, nil
		}
	}
}

func exportCommand(p *cli.Program) *cobra.Command {
	cmd := &cobra.Command{
		Use:     "export",
		Short:   "Export all audit records as JSON lines, oldest first",
		Example: "  rowlock audit export > audit.jsonl",
		Args:    cli.Args(0, 0),
	}
	connect := p.ClientFlags(cmd.Flags())
	return connect.Command(cmd, func(ctx context.Context, c *cli.Connection, _ []string) error {
		return follow(ctx, c, 0, false, func(page *rowlockv1.ListAuditResponse) error {
			return auditlog.WriteLines(cli.Exact(p.Stdout), render.NewAuditRecords(page.GetRecords()))
		})
	})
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
		if len(files) > 0 {
			return verifyFiles(p, files)
		}
		return connect.Run(cmd, func(ctx context.Context, conn *cli.Connection) error {
			const attempts = 5
			for attempt := 1; ; attempt++ {
				c, trimmed, err := verifyCluster(ctx, conn)
				if err == nil {
					return report(p, c)
				}
				if !trimmed || attempt == attempts {
					return err
				}
			}
		})
	}
	return cmd
}

func verifyFiles(p *cli.Program, files []string) error {
	var c auditlog.Chain
	for _, file := range files {
		if err := c.AddFile(file); err != nil {
			return cli.Exitf(cli.ExitFailed, "%s: %s", file, err)
		}
	}
	if err := c.End(); err != nil {
		return cli.Exitf(cli.ExitFailed, "%s", err)
	}
	return report(p, &c)
}

// verifyCluster verifies the cluster's records. trimmed reports that records were evicted
// meanwhile, which can be the cause of an error.
func verifyCluster(ctx context.Context, conn *cli.Connection) (c *auditlog.Chain, trimmed bool, err error) {
	c = &auditlog.Chain{}
	first := uint64(0)
	err = follow(ctx, conn, 0, false, func(page *rowlockv1.ListAuditResponse) error {
		if page.GetPartial() {
			return cli.Exitf(cli.ExitRefused, "verifying the audit log requires the admin role, because this token sees only some records")
		}
		trimmed = trimmed || (first != 0 && first != page.GetFirst())
		first = page.GetFirst()
		list := render.NewAuditRecords(page.GetRecords())
		if _, count := c.Verified(); count == 0 && slices.ContainsFunc(list, func(r render.AuditRecord) bool { return r.Sequence == first }) {
			c.Begin(page.GetHashBeforeFirst())
		}
		return c.Add(list...)
	})
	if err == nil {
		err = c.End()
	}
	return c, trimmed, err
}

func report(p *cli.Program, c *auditlog.Chain) error {
	first, count := c.Verified()
	if count == 0 {
		_, err := fmt.Fprintln(p.Stdout, "No audit records.")
		return err
	}
	_, err := fmt.Fprintf(p.Stdout, "%s from %d to %d verified.\n", render.Count(count, "record"), first, first+count-1)
	if err == nil && c.Kept() > 0 {
		_, err = fmt.Fprintf(p.Stdout, "%s verified. The cluster evicted those in between.\n", render.Count(c.Kept(), "earlier record"))
	}
	return err
}
