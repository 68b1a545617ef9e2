package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"syscall"
	"time"

	"github.com/rowlock/rowlock/internal/base/sleep"
	"github.com/rowlock/rowlock/internal/test/process"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
)

// pollPause is the interval between checks that background work still runs.
const pollPause = 25 * time.Millisecond

// phase is what a server does besides serving the load.
type phase struct {
	name, title string
	// begin starts background work, which may write to dir. It is nil if there is none.
	begin func(s *rowlock, ctx context.Context, dir string) (advance, error)
}

// advance performs or awaits a part of the background work, and reports whether the work lasted until it returned.
type advance func(ctx context.Context) (lasted bool, err error)

// phases returns all phases. The first is the baseline for the rest. The purge is last, because it deletes the backlog.
func phases() []phase {
	return []phase{
		{"quiet", "no other work", nil},
		{"search", "during a search", (*rowlock).beginSearch},
		{"backup", "during a backup", (*rowlock).beginBackup},
		{scrubPhase, "during a scrub", (*rowlock).beginScrub},
		{"purge", "during a purge", (*rowlock).beginPurge},
	}
}

func (p phase) start(ctx context.Context, s system, dir string) (advance, error) {
	if p.begin == nil {
		return func(ctx context.Context) (bool, error) { return true, sleep.For(ctx, pollPause) }, nil
	}
	return p.begin(s.(*rowlock), ctx, dir)
}

var errWorkEnded = errors.New("the background work ended too soon")

// sustain advances background work for the given time, and returns the window that the work lasted through. If the work ends sooner, so
// does the window, so that quiet time does not dilute the percentiles. Less than a twentieth of the time is an error.
func sustain(ctx context.Context, next advance, limit time.Duration) (window, error) {
	start := time.Now()
	w := window{start, start}
	for w.length() < limit {
		lasted, err := next(ctx)
		if err != nil {
			return w, err
		}
		if !lasted {
			break
		}
		w.end = start.Add(min(time.Since(start), limit))
	}
	if w.length() < limit/20 {
		return w, fmt.Errorf("%w, after %s of %s: increase -backlog or reduce -time", errWorkEnded, w.length(), limit)
	}
	return w, nil
}

// beginSearch repeatedly pages through all tasks for a word that none contains, as the dashboard does.
func (s *rowlock) beginSearch(context.Context, string) (advance, error) {
	tasks, request := pb.NewTaskServiceClient(s.client.Conn()), &pb.SearchTasksRequest{Text: "no-such-word"}
	var visited uint64
	return func(ctx context.Context) (bool, error) {
		found, err := tasks.SearchTasks(ctx, request)
		if err != nil {
			return false, err
		}
		request.Cursor, visited = found.GetNextCursor(), visited+found.GetVisited()
		return visited > 0, nil
	}, nil
}

// beginBackup saves one backup after another. The last one runs to its end, which shows that it worked.
func (s *rowlock) beginBackup(_ context.Context, dir string) (advance, error) {
	args := []string{"backup", "save", "--to", filepath.Join(dir, "backups"), "--addr", s.addrs[0], "--call-timeout", "5m"}
	return func(ctx context.Context) (bool, error) {
		code, _, stderr, err := process.Run(ctx, s.program, process.Options{Args: args})
		if err == nil && code != 0 {
			err = fmt.Errorf("rowlock backup save exited with %d: %s", code, stderr)
		}
		return true, err
	}, nil
}

// scrubPhase needs a server that is about to scrub; see restartScrubbingEvery.
const scrubPhase = "scrub"

// restartScrubbingEvery restarts a single server with another interval between scrubs. 0 is never.
func (s *rowlock) restartScrubbingEvery(ctx context.Context, every time.Duration) error {
	if err := s.cluster.Node(0).Signal(syscall.SIGTERM); err != nil {
		return err
	}
	if _, err := s.cluster.Node(0).Wait(ctx); err != nil {
		return err
	}
	s.cluster.Members[0].Flags = []string{"--scrub-every", every.String()}
	return s.cluster.Start(ctx)
}

// beginScrub waits for the server's first scrub.
func (s *rowlock) beginScrub(ctx context.Context, _ string) (advance, error) {
	server := s.cluster.Node(0)
	return func(ctx context.Context) (bool, error) {
		if err := sleep.For(ctx, 4*pollPause); err != nil { // each check is a scrape
			return false, err
		}
		running, _, err := server.Scrubs(ctx)
		return running, err
	}, server.AwaitScrub(ctx, false /* toEnd */)
}

// beginPurge deletes the backlog.
func (s *rowlock) beginPurge(ctx context.Context, _ string) (advance, error) {
	_, err := s.client.Queues().Purge(ctx, backlogQueue)
	return func(ctx context.Context) (bool, error) {
		if err := sleep.For(ctx, pollPause); err != nil {
			return false, err
		}
		q, err := s.client.Queues().Get(ctx, backlogQueue)
		return err == nil && q.Pending > 0, err
	}, err
}

// saveTrace writes the server's execution trace to a file. The server must run with --pprof.
func (s *rowlock) saveTrace(ctx context.Context, file string, length time.Duration) error {
	url := fmt.Sprintf("http://%s/debug/pprof/trace?seconds=%g", s.httpAddr, length.Seconds())
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return err
	}
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	trace, err := io.ReadAll(response.Body) // writing it during the phase would delay the server's syncs
	if err != nil {
		return err
	}
	if response.StatusCode != http.StatusOK {
		return fmt.Errorf("GET %s: %s: %s", url, response.Status, trace)
	}
	return errors.Join(os.MkdirAll(filepath.Dir(file), 0o755), os.WriteFile(file, trace, 0o644))
}
