package access_test

import (
	"slices"
	"testing"
	"time"

	"google.golang.org/grpc/codes"

	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
)

func TestWorkersAreSearchedWithinTheCallersQueues(t *testing.T) {
	simulate(t, func(t *testing.T) {
		c := start(t)
		open := func(ttl int, info string) {
			c.do(c.root, "OpenSession", `{"ttl_seconds":%d, "worker":{%s}}`, ttl, info)
		}
		open(600, `"worker_id":"Host-A-1", "queues":[{"queue":"mail.out"}], "kinds":["send"], "labels":{"region":"eu"}`)
		open(600, `"worker_id":"host-b", "queues":[{"queue":"mail.*"}], "pool":"gpu"`)
		open(600, `"worker_id":"all", "queues":[{"queue":"*"}]`)
		open(30, `"worker_id":"frozen", "queues":[{"queue":"mail.out"}], "labels":{"region":"eu"}`)
		open(30, `"worker_id":"foreign", "queues":[{"queue":"billing"}], "labels":{"region":"eu"}`)
		open(600, `"worker_id":"dead", "queues":[{"queue":"mail.in"}]`)
		time.Sleep(2 * time.Minute)
		c.do(c.root, "EvictWorker", `{"worker":"dead"}`)

		viewer := c.grant("viewer", "viewer:mail.*")
		for _, search := range []struct {
			token, words string
			want         []string
		}{
			{viewer, "", []string{"Host-A-1", "host-b", "evicted dead", "expired frozen"}},
			{viewer, "HOST-a", []string{"Host-A-1"}},
			{viewer, "gpu", []string{"host-b"}},
			{viewer, "send host", []string{"Host-A-1"}},
			{viewer, "region=eu", []string{"Host-A-1", "expired frozen"}},
			{c.root, "region=eu froz", []string{"expired frozen"}},
			{c.root, "billing", []string{"expired foreign"}},
			{c.root, "mail.in", []string{"host-b", "evicted dead"}},
			{viewer, "foreign", nil},
		} {
			request := &pb.ListWorkersRequest{Search: search.words, LostLimit: 10}
			list := must[*pb.ListWorkersResponse](t)(pb.NewWorkerServiceClient(c.conn).ListWorkers(c.as(search.token), request))
			var got []string
			for _, w := range list.GetWorkers() {
				got = append(got, w.GetInfo().GetWorkerId())
			}
			for _, w := range list.GetLost() {
				got = append(got, w.GetLostReason()+" "+w.GetInfo().GetWorkerId())
			}
			if !slices.Equal(got, search.want) || int(list.GetLostTotal()) != len(list.GetLost()) {
				t.Errorf("%q finds %q, with %d lost in all, want %q", search.words, got, list.GetLostTotal(), search.want)
			}
		}

		if page := c.do(c.root, "ListWorkers", `{"lost_limit":1}`); page.at("lost_total") != "3" {
			t.Errorf("got %s, want 3 lost workers in all", page)
		}
		c.do(viewer, "GetWorker", `{"worker":"frozen", "include_lost":true}`)
		c.expect(codes.NotFound, viewer, "GetWorker", `{"worker":"frozen"}`)
		c.expect(codes.NotFound, viewer, "GetWorker", `{"worker":"foreign", "include_lost":true}`)
	})
}
