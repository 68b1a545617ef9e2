package main

import (
	"context"
	"fmt"
	"strconv"
	"strings"

	"github.com/rowlock/rowlock/internal/test/process"
)

// measurePgBoss starts PostgreSQL in a new subdirectory of parent, and returns the seconds that the
// pg-boss program reports.
func measurePgBoss(ctx context.Context, parent string, env []string) (float64, error) {
	var output string
	err := withPostgres(ctx, parent, func(url string) (err error) {
		options := process.Options{Args: []string{scripts + "combine_pgboss.mjs"}, Env: append(env, "BENCH_DATABASE="+url)}
		output, err = outputOf(ctx, "node", options)
		return err
	})
	if err != nil {
		return 0, err
	}
	return strconv.ParseFloat(strings.TrimSpace(output), 64)
}

// outputOf runs a program that must succeed, and returns its standard output.
func outputOf(ctx context.Context, program string, options process.Options) (string, error) {
	code, stdout, stderr, err := process.Run(ctx, program, options)
	if err == nil && code != 0 {
		err = fmt.Errorf("%s exited with %d: %s", program, code, stderr)
	}
	return stdout, err
}
