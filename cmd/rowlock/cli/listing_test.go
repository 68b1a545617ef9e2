package cli

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/spf13/cobra"
	"go.yaml.in/yaml/v3"

	"github.com/rowlock/rowlock/internal/render"
	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

// sparseList is a fake list API that returns one item per page, and advances the clock by a second for each page.
type sparseList struct {
	now   time.Time
	pages int
	fail  error // returned after the given number of pages, if set
}

func (r *sparseList) fetch(uint32, string) ([]string, PageAnswer, error) {
	if r.pages == 0 && r.fail != nil {
		return nil, nil, r.fail
	}
	r.pages--
	r.now = r.now.Add(time.Second)
	next := "more"
	if r.pages < 0 {
		next = ""
	}
	return []string{"found"}, &rowlockv1.ListTasksResponse{NextCursor: next, Visited: 10_000}, nil
}

// list runs a listing with its flags over r.
func (r *sparseList) list(t *testing.T, args ...string) (stdout string, err error) {
	t.Helper()
	var out bytes.Buffer
	p := &Program{Stdout: &out, Stderr: &bytes.Buffer{}, Now: func() time.Time { return r.now }}
	cmd := &cobra.Command{SilenceErrors: true, SilenceUsage: true}
	p.ClientFlags(cmd.Flags())
	output, l := p.OutputFlag(cmd), NewListing(cmd)
	cmd.RunE = func(*cobra.Command, []string) error {
		return List(p, l, output, func(*render.Table, []string) {}, "", r.fetch)
	}
	cmd.SetArgs(append([]string{"-o", "json"}, args...))
	err = cmd.ExecuteContext(context.Background())
	return out.String(), err
}

func TestListStopsAtTimeout(t *testing.T) {
	for _, c := range []struct {
		args  []string
		found int
		over  bool
	}{
		{args: []string{"--call-timeout", "3s", "--limit", "100"}, found: 3, over: true},
		{args: []string{"--call-timeout", "3s", "--cursor", ""}, found: 3, over: true},
		{args: []string{"--call-timeout", "3s"}, found: 21},
		{args: []string{"--call-timeout", "3s", "--limit", "2"}, found: 2},
		{args: []string{"--call-timeout", "3s", "--all"}, found: 21},
	} {
		out, err := (&sparseList{pages: 20}).list(t, c.args...)
		if n := strings.Count(out, "found"); n != c.found || json.Valid([]byte(out)) == c.over {
			t.Errorf("%v: printed %d, want %d, as a whole array unless it timed out: %s", c.args, n, c.found, out)
		}
		exit, ok := errors.AsType[*ExitError](err)
		if over := ok && exit.Code == ExitUnavailable; over != c.over || over && !strings.Contains(exit.Text, "30000 tasks were scanned; to continue, repeat the command with --cursor more") {
			t.Errorf("%v: %v", c.args, err)
		}
	}
}

func TestFailedListReportsCursor(t *testing.T) {
	out, err := (&sparseList{pages: 2, fail: errors.New("gone")}).list(t, "--all")
	if err == nil || !strings.Contains(err.Error(), "gone; to continue the search, repeat the command with --cursor more") || strings.Count(out, "found") != 2 {
		t.Errorf("%v: %s", err, out)
	}
	if _, err := (&sparseList{fail: errors.New("gone")}).list(t); err == nil || err.Error() != "gone" {
		t.Errorf("failure on the first page: got %v, want the original error", err)
	}
}

func TestFailedListCannotBeParsed(t *testing.T) {
	for _, format := range []string{"json", "yaml"} {
		out, err := (&sparseList{pages: 2, fail: errors.New("gone")}).list(t, "-o", format)
		if err == nil || yaml.Unmarshal([]byte(out), new(any)) == nil { // JSON is also YAML
			t.Errorf("%s: got %v, and a list that looks complete: %s", format, err, out)
		}
	}
}
