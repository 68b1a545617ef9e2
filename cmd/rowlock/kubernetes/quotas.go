package kubernetes

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/proto"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/cmd/rowlock/cli"
	"github.com/rowlock/rowlock/input"
	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

func quotasCommand(p *cli.Program) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "quotas JSON",
		Short: "Make the quotas that a Helm release manages match a list",
		Long: `Make the quotas that a Helm release manages match a list, which has the format of the chart's value 'quotas'.

Each listed quota gets exactly the listed limits, and is marked with --managed-by. Quotas that have this mark and are
not listed are deleted. Other quotas are not changed. The command waits for the cluster to start.`,
		Example: `  rowlock kubernetes quotas '[{"pattern": "billing.*", "maxMemory": "256Mi"}]' --managed-by helm/rowlock/rowlock`,
		Args:    cli.Args(1, 1),
	}
	connect := p.ClientFlags(cmd.Flags())
	manager := cmd.Flags().String("managed-by", "", "name that marks the quotas of this list")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if *manager == "" {
			return cli.Usagef("--managed-by is required")
		}
		wanted, err := parseQuotas(args[0])
		if err != nil {
			return cli.Usagef("invalid list of quotas: %s", err)
		}
		return whenReady(p, cmd, connect, func(ctx context.Context, c *cli.Connection) (ready bool, err error) {
			// During an upgrade, members may not support quotas yet, so any other error is a reason
			// to wait.
			err = applyQuotas(ctx, c.QuotaAPI, p.Stdout, *manager, wanted)
			return err == nil || errors.Is(err, client.ErrInvalid), err
		})
	}
	return cmd
}

// declaredQuota is an element of the chart's value 'quotas'.
type declaredQuota struct {
	Pattern                            string
	MaxMemory, MaxPayloads, MaxHistory size
	MaxQueues, MaxSchedules            uint64
	MaxRate                            string
	MaxRateBurst                       uint32
}

// size is a number of bytes, or a string such as 256Mi.
type size uint64

func (s *size) UnmarshalJSON(text []byte) error {
	n, err := input.Size(strings.Trim(string(text), `"`))
	if err != nil {
		return fmt.Errorf("size %s: %w", text, err)
	}
	*s = size(n)
	return nil
}

// parseQuotas returns the limits by pattern.
func parseQuotas(text string) (map[string]*rowlockv1.QuotaLimits, error) {
	var list []declaredQuota
	decoder := json.NewDecoder(strings.NewReader(text))
	decoder.DisallowUnknownFields()
	if err := decoder.Decode(&list); err != nil {
		return nil, err
	}
	if list == nil || decoder.More() {
		return nil, errors.New("want one JSON array")
	}
	quotas := map[string]*rowlockv1.QuotaLimits{}
	for _, q := range list {
		limits := &rowlockv1.QuotaLimits{
			MemoryBytes: uint64(q.MaxMemory), PayloadBytes: uint64(q.MaxPayloads), HistoryBytes: uint64(q.MaxHistory),
			Queues: q.MaxQueues, Schedules: q.MaxSchedules,
		}
		if q.MaxRate != "" || q.MaxRateBurst != 0 {
			tasks, per, err := input.Rate(q.MaxRate)
			if err != nil {
				return nil, fmt.Errorf("maxRate %q of %q: want a rate such as 100/s or 5/min", q.MaxRate, q.Pattern)
			}
			limits.Rate = &rowlockv1.Rate{Tasks: tasks, PerSeconds: per.Seconds(), Burst: q.MaxRateBurst}
		}
		if quotas[q.Pattern] != nil {
			return nil, fmt.Errorf("the pattern %q is listed twice", q.Pattern)
		}
		quotas[q.Pattern] = limits
	}
	return quotas, nil
}

// applyQuotas deletes last, so that queues stay limited while one pattern replaces another.
func applyQuotas(
	ctx context.Context, api rowlockv1.QuotaServiceClient, out io.Writer, manager string, wanted map[string]*rowlockv1.QuotaLimits,
) error {
	managed, err := managedQuotas(ctx, api, manager)
	if err != nil {
		return err
	}
	for _, pattern := range slices.Sorted(maps.Keys(wanted)) {
		if proto.Equal(managed[pattern], wanted[pattern]) {
			continue
		}
		req := &rowlockv1.SetQuotaRequest{Pattern: pattern, Limits: wanted[pattern], Fields: allLimits(), ManagedBy: &manager}
		if _, err := api.SetQuota(ctx, req); err != nil {
			return err
		}
		fmt.Fprintf(out, "%s: set\n", pattern)
	}
	for _, pattern := range slices.Sorted(maps.Keys(managed)) {
		if wanted[pattern] != nil {
			continue
		}
		if _, err := api.DeleteQuota(ctx, &rowlockv1.DeleteQuotaRequest{Pattern: pattern, RequestId: cli.NewRequestID()}); err != nil {
			return err
		}
		fmt.Fprintf(out, "%s: deleted\n", pattern)
	}
	return nil
}

func allLimits() (names []string) {
	fields := new(rowlockv1.QuotaLimits).ProtoReflect().Descriptor().Fields()
	for i := range fields.Len() {
		names = append(names, string(fields.Get(i).Name()))
	}
	return names
}

func managedQuotas(ctx context.Context, api rowlockv1.QuotaServiceClient, manager string) (map[string]*rowlockv1.QuotaLimits, error) {
	managed := map[string]*rowlockv1.QuotaLimits{}
	for cursor := ""; ; {
		response, err := api.ListQuotas(ctx, &rowlockv1.ListQuotasRequest{Limit: 1000, Cursor: cursor})
		if err != nil {
			return nil, err
		}
		for _, q := range response.GetQuotas() {
			if q.GetManagedBy() == manager {
				managed[q.GetPattern()] = q.GetLimits()
			}
		}
		cursor = response.GetNextCursor()
		if cursor == "" {
			return managed, nil
		}
	}
}
