package rpc

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/rowlock/rowlock/rpc/internal/rpctest"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/task"
)

// guarded is a kind of object that has an etag. Its object has one number that write sets.
type guarded struct {
	write  func(n uint32, etag string, dryRun bool) error
	read   func() (n uint32, etag string)
	remove func(etag string) error
}

func guardedKinds(ctx context.Context, m *member) map[string]guarded {
	alerts := pb.NewAlertServiceClient(m.Conn)
	only := func(_ any, err error) error { return err }
	return map[string]guarded{
		"queue": {
			write: func(n uint32, etag string, dryRun bool) error {
				return only(m.Queues.SetQueue(ctx, &pb.SetQueueRequest{Name: "a", Settings: &pb.QueueSettings{MaxRunning: n}, Etag: etag, DryRun: dryRun}))
			},
			read: func() (uint32, string) {
				got, _ := m.Queues.GetQueue(ctx, &pb.GetQueueRequest{Name: "a"})
				return got.GetQueue().GetSettings().GetMaxRunning(), got.GetQueue().GetEtag()
			},
			remove: func(etag string) error {
				return only(m.Queues.DeleteQueue(ctx, &pb.DeleteQueueRequest{Name: "a", Etag: etag}))
			},
		},
		"schedule": {
			write: func(n uint32, etag string, dryRun bool) error {
				req := rpctest.Daily("a")
				req.MaxRuns = n
				req.Etag = etag
				req.DryRun = dryRun
				return only(m.Schedules().PutSchedule(ctx, req))
			},
			read: func() (uint32, string) {
				got, _ := m.Schedules().GetSchedule(ctx, &pb.GetScheduleRequest{Name: "a"})
				return got.GetSchedule().GetMaxRuns(), got.GetSchedule().GetEtag()
			},
			remove: func(etag string) error {
				return only(m.Schedules().DeleteSchedule(ctx, &pb.DeleteScheduleRequest{Name: "a", Etag: etag}))
			},
		},
		"quota": {
			write: func(n uint32, etag string, dryRun bool) error {
				return only(m.Quotas().SetQuota(ctx, &pb.SetQuotaRequest{Pattern: "b", Limits: &pb.QuotaLimits{Queues: uint64(n)}, Etag: etag, DryRun: dryRun}))
			},
			read: func() (uint32, string) {
				got, _ := m.Quotas().GetQuota(ctx, &pb.GetQuotaRequest{Pattern: "b"})
				return uint32(got.GetQuota().GetLimits().GetQueues()), got.GetQuota().GetEtag()
			},
			remove: func(etag string) error {
				return only(m.Quotas().DeleteQuota(ctx, &pb.DeleteQuotaRequest{Pattern: "b", Etag: etag}))
			},
		},
		"alert": {
			write: func(n uint32, etag string, dryRun bool) error {
				req := &pb.PutAlertRequest{Name: "a", DeadLetters: new(uint64(n)), Url: "http://127.0.0.1:1/hook", Etag: etag, DryRun: dryRun}
				return only(alerts.PutAlert(ctx, req))
			},
			read: func() (uint32, string) {
				got, _ := alerts.ListAlerts(ctx, &pb.ListAlertsRequest{})
				for _, alert := range got.GetAlerts() {
					return uint32(alert.GetDeadLetters()), alert.GetEtag()
				}
				return 0, ""
			},
			remove: func(etag string) error {
				return only(alerts.DeleteAlert(ctx, &pb.DeleteAlertRequest{Name: "a", Etag: etag}))
			},
		},
	}
}

func expectReason(t *testing.T, what string, err error, want string) {
	t.Helper()
	if got := rpctest.ReasonOf(err); got != want || (want == "") != (err == nil) {
		t.Errorf("%s: got %v with the reason %q, want %q", what, err, got, want)
	}
}

func TestConditionalWrites(t *testing.T) {
	simulateMember(t, func(t *testing.T, m *member) {
		for name, kind := range guardedKinds(m.Ctx(), m) {
			expect := func(what string, err error, reason string, want uint32) {
				t.Helper()
				expectReason(t, name+": "+what, err, reason)
				if got, _ := kind.read(); got != want {
					t.Errorf("%s: after %s, got %d, want %d", name, what, got, want)
				}
			}
			expect("a dry run of the creation", kind.write(1, "none", true), "", 0)
			expect("the creation", kind.write(1, "none", false), "", 1)
			expect("another creation", kind.write(2, "none", false), "changed_meanwhile", 1)

			_, read := kind.read()
			expect("a dry run", kind.write(2, read, true), "", 1)
			expect("the first writer", kind.write(2, read, false), "", 2)
			expect("its retry", kind.write(2, read, false), "", 2)
			expect("the second writer's dry run", kind.write(3, read, true), "changed_meanwhile", 2)
			expect("the second writer", kind.write(3, read, false), "changed_meanwhile", 2)
			expect("an outdated deletion", kind.remove(read), "changed_meanwhile", 2)
			expect("a revision as the etag", kind.write(3, "1", false), "invalid", 2)
			expect("an unconditional write", kind.write(4, "", false), "", 4)

			_, read = kind.read()
			expect("the deletion", kind.remove(read), "", 0)
			expect("an edit of the deleted object", kind.write(5, read, false), "changed_meanwhile", 0)
		}
	})
}

// TestConcurrentWritersLoseNothing lets several clients increment a number.
func TestConcurrentWritersLoseNothing(t *testing.T) {
	rpctest.Simulate(t, func(t *testing.T) {
		m := start(t, rpctest.WithSlowLog)
		for name, kind := range guardedKinds(m.Ctx(), m) {
			m.Check(kind.write(1, "", false))
			var writers sync.WaitGroup
			for _, step := range []uint32{2, 4, 8, 16} { // distinct, so that no write looks like the retry of another
				writers.Go(func() {
					for {
						n, etag := kind.read()
						if err := kind.write(n+step, etag, false); rpctest.ReasonOf(err) != "changed_meanwhile" {
							expectReason(t, name, err, "")
							return
						}
					}
				})
			}
			writers.Wait()
			if got, _ := kind.read(); got != 31 {
				t.Errorf("%s: got %d, want 31", name, got)
			}
		}
	})
}

func TestConditionalGrants(t *testing.T) {
	rpctest.Simulate(t, func(t *testing.T) {
		group, root := startGuarded(t, 1)
		m := group[0]
		ctx := rpctest.WithToken(m.Ctx(), root)
		tokens := pb.NewAccessServiceClient(m.Conn)
		created, err := tokens.CreateToken(ctx, &pb.CreateTokenRequest{Name: "app", Grants: []*pb.Grant{{Role: "viewer"}}})
		m.Check(err)
		read := created.GetToken().GetEtag()
		grant := func(role string) error {
			_, err := tokens.SetGrants(ctx, &pb.SetGrantsRequest{Name: "app", Grants: []*pb.Grant{{Role: role}}, Etag: read})
			return err
		}

		m.Must(tokens.RotateToken(ctx, &pb.RotateTokenRequest{Name: "app"}))
		expectReason(t, "the first writer, after a rotation", grant("reader"), "")
		expectReason(t, "its retry", grant("reader"), "")
		expectReason(t, "the second writer", grant("admin"), "changed_meanwhile")
		_, err = tokens.RevokeToken(ctx, &pb.RevokeTokenRequest{Name: "app", Etag: read})
		expectReason(t, "an outdated revocation", err, "changed_meanwhile")

		list, err := tokens.ListTokens(ctx, &pb.ListTokensRequest{})
		m.Check(err)
		m.Must(tokens.RevokeToken(ctx, &pb.RevokeTokenRequest{Name: "app", Etag: list.GetTokens()[0].GetEtag()}))
	})
}

// TestNothingIsWrittenBelowTheLevel sends the new options to the leader, and to a member that would
// forward them to a leader that may not know them.
func TestNothingIsWrittenBelowTheLevel(t *testing.T) {
	rpctest.Simulate(t, func(t *testing.T) {
		for _, m := range startGroup(t, 2, rpctest.WithSupportedLevel(task.LevelETags-1)) {
			for name, kind := range guardedKinds(m.Ctx(), m) {
				m.Check(kind.write(1, "", false))
				expectReason(t, name+": a conditional write", kind.write(2, "none", false), "feature_level")
				expectReason(t, name+": a conditional deletion", kind.remove("00000000000000ff"), "feature_level")
				if name != "schedule" { // whose dry run is older
					expectReason(t, name+": a dry run", kind.write(2, "", true), "feature_level")
				}
				if n, etag := kind.read(); n != 1 || etag != "" {
					t.Errorf("%s: got %d with the etag %q, want 1 without one", name, n, etag)
				}
			}
			m.ExpectCall(http.MethodPut, "/v1/queues/a", `{"settings": {"max_running": 2}, "dry_run": true}`, `"feature_level"`)
		}
	})
}

func TestOnlyAPutOfAScheduleRemovesADeclaration(t *testing.T) {
	simulateMember(t, func(t *testing.T, m *member) {
		const declared = `"declared": {"owner": "shop", "fields": {"spec": "a-_"}}`
		for path, c := range map[string]struct {
			body string
			kept bool
		}{
			"/v1/queues/a":    {`"settings": {"max_running": 1}`, true},
			"/v1/quotas/a":    {`"limits": {"queues": 1}`, true},
			"/v1/alerts/a":    {`"dead_letters": 1, "url": "http://127.0.0.1:1/hook"`, true},
			"/v1/schedules/a": {`"spec": {"expression": "@daily"}, "task": {"queue": "a"}`, false},
		} {
			for _, step := range []struct {
				more string
				want bool
			}{{"," + declared, true}, {"", c.kept}, {"," + declared, true}, {`, "declared": {}`, false}} {
				response, _ := json.Marshal(m.JSON(http.MethodPut, path, "{"+c.body+step.more+"}"))
				if got := strings.Contains(string(response), `"declared":{"fields":{"spec":"a-_"},"owner":"shop"}`); got != step.want {
					t.Errorf("%s with %q: got %s, want a declaration: %t", path, step.more, response, step.want)
				}
			}
			for _, invalid := range []string{`{"owner": "a b"}`, `{"fields": {"a": "b"}}`, `{"owner": "a", "fields": {"a=": "b"}}`} {
				m.ExpectCall(http.MethodPut, path, "{"+c.body+`, "declared": `+invalid+"}", `"invalid"`)
			}
		}
	})
}

func TestScheduleIsPutBackOverHTTP(t *testing.T) {
	simulateMember(t, func(t *testing.T, m *member) {
		m.JSON(http.MethodPut, "/v1/schedules/a", `{"spec": {"expression": "@daily"}, "task": {"queue": "q"}, "declared": {"owner": "shop"}}`)
		read, _ := json.Marshal(m.JSON(http.MethodGet, "/v1/schedules/a", "")["schedule"])
		edited := strings.Replace(string(read), "@daily", "@weekly", 1)

		m.ExpectCall(http.MethodPut, "/v1/schedules/a", edited, "@weekly", `"shop"`)
		for i, form := range []string{"%s", `{"schedule": %s}`} {
			m.ExpectCall(http.MethodPut, "/v1/schedules/a", fmt.Sprintf(form, read), "changed_meanwhile")
			copied, _ := m.JSON(http.MethodPut, fmt.Sprint("/v1/schedules/copy", i), fmt.Sprintf(form, read))["schedule"].(map[string]any)
			if copied["declared"] != nil {
				t.Errorf("the copy has the declaration %v", copied["declared"])
			}
		}
	})
}

func TestViewerGetsNoDigestOfAPayload(t *testing.T) {
	rpctest.Simulate(t, func(t *testing.T) {
		group, root := startGuarded(t, 1)
		m := group[0]
		admin := rpctest.WithToken(m.Ctx(), root)
		put := rpctest.Daily("a")
		put.Declared = &pb.Declaration{Owner: "shop", Fields: map[string]string{"task": "digest"}}
		m.Must(m.Schedules().PutSchedule(admin, put))
		m.Must(m.Schedules().PutSchedule(admin, rpctest.Daily("without-owner")))

		for role, want := range map[string]bool{"viewer": false, "reader": true} {
			token, err := pb.NewAccessServiceClient(m.Conn).CreateToken(admin, &pb.CreateTokenRequest{Name: role, Grants: []*pb.Grant{{Role: role}}})
			m.Check(err)
			ctx := rpctest.WithToken(m.Ctx(), token.GetSecret())
			got, err := m.Schedules().GetSchedule(ctx, &pb.GetScheduleRequest{Name: "a"})
			m.Check(err)
			list, err := m.Schedules().ListSchedules(ctx, &pb.ListSchedulesRequest{Owner: new("shop"), Definitions: true})
			if err != nil || len(list.GetSchedules()) != 1 {
				t.Fatalf("%s: got %v and %v, want the owner's schedule", role, list, err)
			}
			for _, s := range append(list.GetSchedules(), got.GetSchedule()) {
				if s.GetDeclared().GetOwner() != "shop" || (s.GetEtag() != "") != want || (len(s.GetDeclared().GetFields()) > 0) != want {
					t.Errorf("%s: got %v, want digests: %t", role, s, want)
				}
			}

			_, err = m.Queues.SetQueue(ctx, &pb.SetQueueRequest{Name: "q", DryRun: true})
			if status.Code(err) != codes.PermissionDenied {
				t.Errorf("%s: a dry run gives %v, want a denial", role, err)
			}
		}
	})
}

// auditErrors returns the errors in the audit log, oldest first.
func auditErrors(ctx context.Context, m *member) (texts []string) {
	list, err := pb.NewAccessServiceClient(m.Conn).ListAudit(ctx, &pb.ListAuditRequest{After: new(uint64(0)), Limit: 1000})
	m.Check(err)
	for _, record := range list.GetRecords() {
		if record.GetError() != "" {
			texts = append(texts, record.GetError())
		}
	}
	return texts
}

func TestSecondCreationIsToldThatTheObjectExists(t *testing.T) {
	simulateMember(t, func(t *testing.T, m *member) {
		var told []string
		for name, kind := range guardedKinds(m.Ctx(), m) {
			m.Check(kind.write(1, "none", false))
			for _, dryRun := range []bool{true, false} {
				text := status.Convert(kind.write(2, "none", dryRun)).Message()
				if !strings.HasPrefix(text, "it already exists") {
					t.Errorf("%s, dry run %t: got %q", name, dryRun, text)
				}
				if !dryRun {
					told = append(told, text)
				}
			}
		}
		if got := auditErrors(m.Ctx(), m); !slices.Equal(got, told) {
			t.Errorf("the audit log has %q, want %q", got, told)
		}
	})
}

// TestAuditHasTheErrorsOfConcurrentCallers lets requests read the same revision, so that all but one must
// read it again.
func TestAuditHasTheErrorsOfConcurrentCallers(t *testing.T) {
	rpctest.Simulate(t, func(t *testing.T) {
		group, root := startGuarded(t, 1, rpctest.WithSlowLog)
		m := group[0]
		ctx := rpctest.WithToken(m.Ctx(), root)
		tokens := pb.NewAccessServiceClient(m.Conn)
		create := func() {
			_, _ = tokens.CreateToken(ctx, &pb.CreateTokenRequest{Name: "app", Grants: []*pb.Grant{{Role: "viewer"}}})
		}
		grant := func() {
			m.Must(tokens.SetGrants(ctx, &pb.SetGrantsRequest{Name: "app", Grants: []*pb.Grant{{Role: "reader"}}}))
		}
		for _, request := range []func(){create, grant} {
			var callers sync.WaitGroup
			for range 3 {
				callers.Go(request)
			}
			callers.Wait()
		}
		create()

		want := slices.Repeat([]string{"a token named app already exists: rotate it, change its grants, or revoke it first"}, 3)
		if got := auditErrors(ctx, m); !slices.Equal(got, want) {
			t.Errorf("the audit log has %q, want %q", got, want)
		}
	})
}
