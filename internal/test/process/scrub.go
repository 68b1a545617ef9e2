package process

import (
	"context"
	"io"
	"net/http"
	"strings"
	"time"
)

// scrubPoll is the pause between two requests of AwaitScrub.
const scrubPoll = 50 * time.Millisecond

// Scrubs reports, from the server's metrics, whether it is scrubbing its files, and whether it has completed a scrub since its start.
func (n *Node) Scrubs(ctx context.Context) (running, completed bool, err error) {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+n.HTTP+"/metrics", nil)
	if err != nil {
		return false, false, err
	}
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return false, false, err
	}
	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	metrics := string(text)
	return strings.Contains(metrics, "\nrowlock_scrub_running 1\n"), !strings.Contains(metrics, "\nrowlock_scrub_seconds_count 0\n"), err
}

// AwaitScrub waits until the server has begun its first scrub or, if toEnd is set, has completed it.
func (n *Node) AwaitScrub(ctx context.Context, toEnd bool) error {
	for {
		running, completed, err := n.Scrubs(ctx)
		if err != nil || completed || (running && !toEnd) {
			return err
		}
		time.Sleep(scrubPoll) // fixed wait: the pause between two polls
	}
}
