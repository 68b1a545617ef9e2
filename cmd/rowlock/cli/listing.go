package cli

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/rowlock/rowlock/input"
	"github.com/rowlock/rowlock/internal/base/advice"
	"github.com/rowlock/rowlock/internal/render"
	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

// PageSize is the API's maximum page size.
const PageSize = 1000

// Listing contains the pagination flags of a list command.
type Listing struct {
	limit   int
	all     bool
	cursor  string
	timeout time.Duration // limit for the whole listing, unless it is complete
	cmd     *cobra.Command
	Stale   bool
	// Empty returns the message to print instead of the default when there are no results. It may
	// be nil.
	Empty func() string
	// AfterEmpty is called after that message has been printed, and so only for table output. It
	// may be nil.
	AfterEmpty func()
}

// NewListing registers the pagination flags and --stale, and sets cmd.PreRunE to validate them.
func NewListing(cmd *cobra.Command) *Listing {
	l := NewLeaderListing(cmd)
	cmd.Flags().BoolVar(&l.Stale, "stale", false, staleUsage)
	return l
}

// NewLeaderListing is NewListing for a list that has no stale reads.
func NewLeaderListing(cmd *cobra.Command) *Listing {
	l := &Listing{cmd: cmd}
	cmd.PreRunE = func(*cobra.Command, []string) error { return l.check(cmd) }
	cmd.Flags().IntVar(&l.limit, "limit", 100, "maximum number of results; JSON and YAML have all, unless this or --cursor is given")
	cmd.Flags().BoolVar(&l.all, "all", false, "list all results, also in a table or after --cursor")
	cmd.Flags().StringVar(&l.cursor, "cursor", "", "resume from the 'next cursor' of a previous listing")
	return l
}

// Complete reports whether the listing continues to the last result, with no overall timeout.
func (l *Listing) Complete(out *Output) bool {
	flags := l.cmd.Flags()
	return l.all || (!out.People() && !flags.Changed("limit") && !flags.Changed("cursor"))
}

func (l *Listing) check(cmd *cobra.Command) error {
	if err := AtMostOne(cmd.Flags(), "limit", "all"); err != nil {
		return err
	}
	if l.limit < 1 {
		return Usagef("--limit %d: want at least 1", l.limit)
	}
	var err error
	l.timeout, err = cmd.Flags().GetDuration("call-timeout")
	return err
}

// PageAnswer is implemented by the API's paginated responses.
type PageAnswer interface{ GetNextCursor() string }

// NextCursor is a PageAnswer that has only a cursor. It is empty for the last page.
type NextCursor string

// GetNextCursor returns the cursor.
func (c NextCursor) GetNextCursor() string { return string(c) }

// List fetches and prints the items that the flags select, one page at a time. If there are no
// items, table output shows the message none. fetch is called with the page size and the cursor.
// The next cursor and the lag of a stale read go to stderr, so that stdout contains only the list.
//
// A selective filter can produce short or empty pages. List prints each page as it arrives and,
// unless the listing is complete, fails once --call-timeout has elapsed.
func List[T any](p *Program, l *Listing, out *Output, table func(*render.Table, []T), none string,
	fetch func(limit uint32, cursor string) ([]T, PageAnswer, error),
) error {
	items := NewList(out, table)
	complete := l.Complete(out)
	cursor := l.cursor
	var lag *rowlockv1.Lag
	search := search{p: p, listing: l, deadline: p.Now().Add(l.timeout), bar: &Progress{}}
	defer search.end()
	for left := l.limit; complete || left > 0; {
		size := PageSize
		if !complete {
			size = min(size, left)
		}
		page, resp, err := fetch(uint32(size), cursor)
		if err != nil {
			items.Abandon()
			return search.withCursorHint(err, cursor)
		}
		search.bar.Clear()
		if err := items.Page(page); err != nil {
			return err
		}
		left -= len(page)
		if stale, ok := resp.(interface{ GetLag() *rowlockv1.Lag }); ok {
			lag = stale.GetLag()
		}
		cursor = resp.GetNextCursor()
		if cursor == "" {
			break
		}
		search.recordPage(resp)
		if !complete && left > 0 && !p.Now().Before(search.deadline) {
			items.Abandon()
			return search.timeoutError(cursor)
		}
	}
	search.end()
	empty := out.People() && items.Len() == 0
	if empty && l.Empty != nil {
		none = l.Empty()
	}
	if err := items.Close(none); err != nil {
		return err
	}
	if empty && l.AfterEmpty != nil {
		l.AfterEmpty()
	}
	if cursor != "" {
		fmt.Fprintf(p.Stderr, "More results are available; next cursor: %s\n", cursor)
	}
	p.Lag(lag)
	return nil
}

// search tracks the progress and deadline of a listing.
type search struct {
	p        *Program
	listing  *Listing
	deadline time.Time
	visited  uint64 // number of tasks scanned, or 0 if the API does not report it
	bar      *Progress
}

// recordPage adds the tasks that were scanned for a non-final page to the count and the progress bar.
func (s *search) recordPage(resp PageAnswer) {
	counted, ok := resp.(interface{ GetVisited() uint64 })
	if !ok {
		return
	}
	if s.visited == 0 {
		s.bar = s.p.Progress(-1, "scanned", "tasks")
	}
	s.visited += counted.GetVisited()
	s.bar.Add(int(counted.GetVisited()))
}

func (s *search) end() {
	s.bar.Stop()
	s.bar = &Progress{}
}

// timeoutError reports that the listing timed out, and how to resume it. The command must fail, so
// that a partial list is not mistaken for a complete list.
func (s *search) timeoutError(cursor string) error {
	among := ""
	if s.visited > 0 {
		among = fmt.Sprintf("; %s were scanned", render.Count(s.visited, "task"))
	}
	return Exitf(ExitUnavailable, "the search timed out after %s (--call-timeout)%s; to continue, repeat the command with --cursor %s, "+
		"or use --all instead of --limit",
		s.listing.timeout, among, advice.ShellWord(cursor))
}

// withCursorHint adds the cursor for resuming to err, unless the first page failed.
func (s *search) withCursorHint(err error, cursor string) error {
	if cursor == s.listing.cursor {
		return err
	}
	code, text := Explain(s.listing.cmd.Context(), err)
	return Exitf(code, "%s; to continue the search, repeat the command with --cursor %s", text, advice.ShellWord(cursor))
}

// ParseStates parses the names of task states.
func ParseStates(names []string) ([]rowlockv1.Task_State, error) {
	var states []rowlockv1.Task_State
	for _, name := range names {
		known, ok := input.Name(name, StateNames())
		if !ok {
			return nil, Usagef("--state %q: want %s", name, strings.Join(StateNames(), ", "))
		}
		states = append(states, rowlockv1.Task_State(rowlockv1.Task_State_value[known]))
	}
	return states, nil
}

// StateNames returns the names of the task states, in the order of the API's enum.
func StateNames() []string {
	var names []string
	for number, name := range rowlockv1.Task_State_name {
		if number != 0 {
			names = append(names, name)
		}
	}
	slices.SortFunc(names, func(a, b string) int {
		return int(rowlockv1.Task_State_value[a] - rowlockv1.Task_State_value[b])
	})
	return names
}
