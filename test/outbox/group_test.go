package outbox

import (
	"database/sql"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

func TestSharedRequests(t *testing.T) {
	eachDatabase(t, func(t *testing.T, d database, db *sql.DB) {
		for name, test := range map[string]func(*shop){
			"each takes one row of every key":            requestsTakeOneRowOfEveryKey,
			"large rows are split":                       largeRowsAreSplit,
			"a refused row is not passed or sent twice":  refusedRowHoldsOnlyItsKey,
			"an invalid row rejects no other":            invalidRowRejectsNoOther,
			"a lost response leaves the rows in doubt":   lostResponseLeavesRowsInDoubt,
			"a server without request_ids gets each row": serverIgnoresRequestIDs,
			"a rate is kept, and rejects no row":         rateRejectsNoRow,
		} {
			t.Run(name, func(t *testing.T) { test(newShop(t, d, db)) })
		}
	})
}

// wantRequests drains the table, and checks the numbers of rows and requests.
func (s *shop) wantRequests(enqueued, rejected int, want int64) {
	s.Helper()
	var requests atomic.Int64
	s.intercept(func(_ *rowlockv1.EnqueueRequest, send func() error) error {
		requests.Add(1)
		return send()
	})
	drain(s.T, s.newRelay(), enqueued, rejected)
	if got := requests.Load(); got != want {
		s.Errorf("got %d requests, want %d", got, want)
	}
}

// booked returns the tasks of bookings(rows, keys), for want.
func booked(rows, keys int64) map[string][]int64 {
	want := map[string][]int64{}
	for n := range rows {
		want[fmt.Sprint(n%keys)] = append(want[fmt.Sprint(n%keys)], n)
	}
	return want
}

func requestsTakeOneRowOfEveryKey(s *shop) {
	s.commit(bookings(300, 100)...)
	s.wantRequests(300, 0, 3)
	s.want(booked(300, 100))
	s.commit(slices.Repeat([]client.NewTask{{Args: receipt{}}}, 1000)...)
	s.wantRequests(1000, 0, 2)
}

func largeRowsAreSplit(s *shop) {
	s.commit(slices.Repeat([]client.NewTask{{Args: receipt{Text: strings.Repeat("x", 400<<10)}}}, 12)...)
	s.wantRequests(12, 0, 6)
}

func refusedRowHoldsOnlyItsKey(s *shop) {
	s.limit(2000)
	large := client.NewTask{Args: receipt{1, strings.Repeat("x", 3000)}, Options: []client.Option{client.Ordered("a")}}
	s.commit(booking("b", 1), large, booking("c", 1), booking("a", 2), booking("b", 2), booking("c", 2))
	s.wantRequests(4, 1, 2)
	s.want(map[string][]int64{"b": {1, 2}, "c": {1, 2}})
}

func invalidRowRejectsNoOther(s *shop) {
	s.commit(bookings(20, 10)...)
	must(s.db.Exec(`INSERT INTO rowlock_outbox (task) VALUES ('{"queue": "default", "singleton_key": "k", "ordered": true, "sticky_key": "x"}')`))
	s.wantRequests(20, 1, 1+11+1)
	s.want(booked(20, 10))

	s.pass(time.Hour)
	s.commit(booking("a", 1), booking("b", 1))
	s.wantRequests(2, 1, 2) // the invalid row is retried alone
}

// If the rows were not in doubt, they would be sent again even after the servers have forgotten their IDs.
func lostResponseLeavesRowsInDoubt(s *shop) {
	s.commit(bookings(6, 3)...)
	s.intercept(func(_ *rowlockv1.EnqueueRequest, send func() error) error {
		send()
		return status.Error(codes.Unavailable, "the response was lost")
	})
	if _, _, err := s.newRelay().Drain(s.Context()); err == nil {
		s.Fatal("got no error, want that of the request")
	}
	if got := column(s.db, "SELECT count(sent_at) FROM rowlock_outbox")[0]; got != "3" {
		s.Errorf("%s rows are in doubt, want the 3 of the request", got)
	}
	s.around.Store(nil)
	drain(s.T, s.newRelay(), 6, 0)
	s.want(booked(6, 3))
}

// Each shared request is applied, and its retry reaches a server that does not know the field.
func serverIgnoresRequestIDs(s *shop) {
	s.commit(bookings(6, 3)...)
	s.intercept(func(req *rowlockv1.EnqueueRequest, send func() error) error {
		send()
		req.RequestIds = nil
		return send()
	})
	drain(s.T, s.newRelay(), 6, 0)
	s.want(booked(6, 3))
}

func rateRejectsNoRow(s *shop) {
	limits := &rowlockv1.QuotaLimits{Rate: &rowlockv1.Rate{Tasks: 3, PerSeconds: 3600}}
	must(rowlockv1.NewQuotaServiceClient(s.c.Conn()).SetQuota(s.Context(), &rowlockv1.SetQuotaRequest{Pattern: "default", Limits: limits}))
	s.commit(bookings(10, 10)...)
	if enqueued, rejected, err := s.newRelay().Drain(s.Context()); enqueued != 3 || rejected != 0 || err == nil {
		s.Errorf("enqueued %d and rejected %d with error %v, want 3, 0 and that of the rate", enqueued, rejected, err)
	}
}
