package outbox

import (
	"bytes"
	"cmp"
	"database/sql"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/rowlock/rowlock"
	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/client/clienttest"
	"github.com/rowlock/rowlock/internal/base/protocol"
	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

// example is an element of sdk/conformance/new-tasks.json.
type example struct {
	Name, Kind, Unique, Singleton, Sticky string
	Valid                                 bool
	Queue, Ordered                        *string
	Priority, Cost                        *int
	Delay, Timeout, TTL                   float64
	Labels, Require                       map[string]string
	After                                 []string
	Backoff                               *struct {
		Initial, Maximum, Multiplier float64
		Delays                       []float64
	}
	PayloadBytes     int       `json:"payload_bytes"`
	LabelsCount      int       `json:"labels_count"`
	RequireCount     int       `json:"require_count"`
	ParentsCount     int       `json:"parents_count"`
	MaxAttempts      int       `json:"max_attempts"`
	MaxWorkerDeaths  int       `json:"max_worker_deaths"`
	FairKey          string    `json:"fair_key"`
	TraceContext     string    `json:"trace_context"`
	UniqueMode       string    `json:"unique_mode"`
	InBatch          string    `json:"in_batch"`
	UniqueFor        float64   `json:"unique_for"`
	DebounceLimit    float64   `json:"debounce_limit"`
	RunAt            time.Time `json:"run_at"`
	DependsOn        []string  `json:"depends_on"`
	DependsOnEnd     []string  `json:"depends_on_end"`
	DependsOnFailure []string  `json:"depends_on_failure"`
	OnFailure        *string   `json:"on_failure"`
	OnFailureQueue   *string   `json:"on_failure_queue"`
	GiveUpAfter      *float64  `json:"give_up_after"`
}

func examples() (all []example) {
	repeated := regexp.MustCompile(`"(.)\*(\d+)"`)
	text := repeated.ReplaceAllStringFunc(string(must(os.ReadFile("../../sdk/conformance/new-tasks.json"))), func(s string) string {
		parts := repeated.FindStringSubmatch(s)
		return `"` + strings.Repeat(parts[1], must(strconv.Atoi(parts[2]))) + `"`
	})
	decoder := json.NewDecoder(strings.NewReader(text))
	decoder.DisallowUnknownFields()
	must(0, decoder.Decode(&all))
	return all
}

func (e *example) task() client.NewTask {
	d := func(seconds float64) time.Duration { return time.Duration(seconds * 1e9) }
	o := []client.Option{
		client.Unique(e.Unique), client.Singleton(e.Singleton), client.Sticky(e.Sticky), client.FairKey(e.FairKey), client.InBatch(e.InBatch),
		client.Delay(d(e.Delay)), client.Timeout(d(e.Timeout)), client.TTL(d(e.TTL)), client.UniqueFor(d(e.UniqueFor)),
		client.MaxAttempts(e.MaxAttempts), client.MaxWorkerDeaths(e.MaxWorkerDeaths), client.TraceContext(e.TraceContext), client.Labels(e.Labels),
		client.DependsOn(e.DependsOn...), client.DependsOnEnd(e.DependsOnEnd...), client.DependsOnFailure(e.DependsOnFailure...),
		client.After(e.After...),
	}
	if e.Queue != nil {
		o = append(o, client.Queue(*e.Queue))
	}
	if none := new(""); e.OnFailure != nil || e.OnFailureQueue != nil {
		o = append(o, client.OnFinalFailure(*cmp.Or(e.OnFailure, none), *cmp.Or(e.OnFailureQueue, none)))
	}
	if e.Ordered != nil {
		o = append(o, client.Ordered(*e.Ordered))
	}
	if e.Priority != nil {
		o = append(o, client.Priority(*e.Priority))
	}
	if e.GiveUpAfter != nil {
		o = append(o, client.GiveUpAfter(d(*e.GiveUpAfter)))
	}
	if e.Cost != nil {
		o = append(o, client.Cost(*e.Cost))
	}
	if !e.RunAt.IsZero() {
		o = append(o, client.RunAt(e.RunAt))
	}
	if mode, known := rowlockv1.UniqueMode_value[e.UniqueMode]; e.UniqueMode == "debounce" {
		o = append(o, client.Debounce(e.Unique, d(e.Delay), d(e.DebounceLimit)))
	} else if known {
		o = append(o, client.UniqueMode(client.Mode(mode)))
	} else if e.UniqueMode != "" {
		o = append(o, client.UniqueMode(99))
	}
	if b := e.Backoff; b != nil {
		policy := client.BackoffPolicy{Initial: d(b.Initial), Maximum: d(b.Maximum), Multiplier: b.Multiplier}
		for _, delay := range b.Delays {
			policy.Delays = append(policy.Delays, d(delay))
		}
		o = append(o, client.Backoff(policy))
	}
	for key, value := range e.Require {
		o = append(o, client.Require(key, value))
	}
	for i := range e.LabelsCount {
		o = append(o, client.Label(fmt.Sprint(i), ""))
	}
	for i := range e.RequireCount {
		o = append(o, client.Require(fmt.Sprint(i), ""))
	}
	for i := range e.ParentsCount {
		o = append(o, client.DependsOn(fmt.Sprintf("%013d", 1_000_000+i)))
	}
	return client.NewTask{Args: client.Raw(e.Kind, bytes.Repeat([]byte("x"), e.PayloadBytes)), Options: o}
}

// list is a JSON payload that grows in PostgreSQL.
type list []float64

func (list) Kind() string { return "list" }

func TestOutboxRefusesWhatTheServerRefuses(t *testing.T) {
	eachDatabase(t, func(t *testing.T, d database, db *sql.DB) {
		c, accepted := rowlock.OpenTest(t).Client(), 0
		for _, e := range examples() {
			task := e.task()
			_, direct := c.Enqueue(t.Context(), task.Args, task.Options...)
			err := d.table().Enqueue(t.Context(), db, task.Args, task.Options...)
			if errors.Is(direct, client.ErrInvalid) == e.Valid || errors.Is(err, client.ErrInvalid) == e.Valid {
				t.Errorf("%s: got %v from the server and %v from the outbox, want valid = %t", e.Name, direct, err, e.Valid)
			}
			if direct == nil {
				accepted++
			}
		}
		must(0, d.table().Enqueue(t.Context(), db, make(list, 1<<19-1)))
		must(0, d.table().Enqueue(t.Context(), db, slices.Repeat(list{1e300}, 4000)))
		if enqueued, _, err := d.relay(db, rowlock.OpenTest(t).Client()).Drain(t.Context()); enqueued != accepted+2 || err != nil {
			t.Errorf("enqueued %d rows with error %v, want %d: %q", enqueued, err, accepted+2, column(db, "SELECT error FROM rowlock_outbox"))
		}
	})
}

// A row's writer cannot know the cluster's level. Below the level of former kinds, the row is sent without them.
func TestRelaySendsFormerKindsIfItCan(t *testing.T) {
	for level, wantRejected := range map[int]int{protocol.LevelFormerKinds: 0, protocol.LevelFormerKinds - 1: 1} {
		server := must(rowlock.Open(t.Context(), rowlock.Config{Dir: t.TempDir(), MaxFeatureLevel: level}))
		defer server.Close()
		d, c := sqlite(t), server.Client()
		db := d.open(t)
		must(c.Enqueue(t.Context(), client.Raw("old", nil), client.Unique("taken")))

		renamed := func(n *rowlockv1.NewTask) { n.FormerKinds = []string{"old"} }
		for _, key := range []string{"taken", "free"} {
			must(0, d.table().Enqueue(t.Context(), db, receipt{}, client.Unique(key), client.UniqueMode(client.Return), renamed))
		}
		drain(t, d.relay(db, c), 2-wantRejected, wantRejected)
	}
}

func TestRelayDeliversToTheMemoryClient(t *testing.T) {
	d, m := sqlite(t), clienttest.NewMemory(t)
	db := d.open(t)
	must(0, d.table().Enqueue(t.Context(), db, receipt{Order: 7}))
	drain(t, d.relay(db, m.Client()), 1, 0)
	if got := clienttest.RequireEnqueued[receipt](t, m).Args.Order; got != 7 {
		t.Errorf("got order %d, want 7", got)
	}
	must(0, d.table().EnqueueMany(t.Context(), db, bookings(3, 3)))
	drain(t, d.relay(db, m.Client()), 3, 0)
}
