package web

import (
	"fmt"
	"testing"
	"time"

	"github.com/rowlock/rowlock/client"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
)

func TestOverviewDoesNotShowOnePageAsTheTotal(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	tasks := []client.NewTask{{Args: args("send"), Options: []client.Option{client.Queue("webhooks")}}}
	for i := range 1000 {
		options := []client.Option{client.Queue(fmt.Sprint("team", i)), client.Delay(time.Hour)}
		tasks = append(tasks, client.NewTask{Args: args("send"), Options: options})
	}
	_, err := s.client.EnqueueMany(t.Context(), tasks)
	must(t, err)

	s.visit(t, "#/")
	s.until(t, "the lower bounds", `[...document.querySelectorAll(".tile strong")].filter((n) => n.innerText === "≥ 0").length === 3`)
	s.see(t, "In the first 1,000 queues")
	s.gone(t, "No backlog")
	s.uncut(t, "wide-overview")
	s.quiet(t)
}

func TestWorkersAreShownInPagesWithTroubledOnesFirst(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	service := pb.NewWorkerServiceClient(s.client.Conn())
	for i := range 130 {
		info := &pb.WorkerInfo{WorkerId: fmt.Sprint("w", i), Queues: []*pb.QueueWeight{{Queue: "mail"}}}
		_, err := service.OpenSession(t.Context(), &pb.OpenSessionRequest{Worker: info, TtlSeconds: 600})
		must(t, err)
	}
	_, err := service.DrainWorker(t.Context(), &pb.DrainWorkerRequest{Worker: "w120"})
	must(t, err)

	s.visit(t, "#/workers")
	s.see(t, "Showing 100 of 130 workers")
	s.until(t, "a page", `document.querySelectorAll("tbody tr").length === 100`)
	s.until(t, "the troubled worker", `/^w120\s+Draining/.test(document.querySelector("tbody").innerText)`)
	s.uncut(t, "wide-workers")
	s.click(t, "Show more")
	s.until(t, "all rows", `document.querySelectorAll("tbody tr").length === 130`)
	s.gone(t, "Show more")
	s.quiet(t)
}
