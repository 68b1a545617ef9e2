package doctor

import (
	"context"
	"strings"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/store/archive"
)

// maxNamed is how many unhealthy schedules, and how many stuck queues, get a finding of their own.
const maxNamed = 20

// work reports the leader's verdicts on backups, schedules and queues, quota use, failed alerts and expiring tokens. It needs only the API port.
func (d *Doctor) work(ctx context.Context) {
	var conn *grpc.ClientConn
	if led := d.ledMember(); led != nil {
		conn, _ = d.dial(led.addr) // a connection that cannot be created was reported with the member
	}
	if len(d.members) == 0 {
		return
	}
	err := status.Error(codes.Unavailable, "there is no leader")
	if conn != nil {
		defer conn.Close()
		err = nil
	}
	for _, check := range []struct {
		name string
		run  func(context.Context, *grpc.ClientConn) error
	}{{"backup", d.backupVerdicts}, {"schedule", d.schedules}, {"queue", d.queues}, {"quota", d.quotas}, {"alert", d.alerts}, {"token", d.tokenExpiry}} {
		if code := status.Code(err); code != codes.DeadlineExceeded && code != codes.Unavailable { // otherwise it would wait for the same leader
			ctx, cancel := context.WithTimeout(ctx, 5*d.timeout())
			err = check.run(ctx, conn)
			cancel()
		}
		if err != nil && status.Code(err) != codes.Unimplemented {
			d.add(Unknown, check.name, "all", "", "cannot read the health: %s", status.Convert(err).Message())
		}
	}
}

func (d *Doctor) backupVerdicts(ctx context.Context, conn *grpc.ClientConn) error {
	resp, err := rowlockv1.NewClusterServiceClient(conn).GetBackupHealth(ctx, &rowlockv1.GetBackupHealthRequest{})
	if err != nil {
		return err
	}
	d.backupHealth = resp
	return nil
}

// reportBackupHealth reports the leader's verdicts on the backups and the log archive.
func (d *Doctor) reportBackupHealth() {
	if d.backupHealth.GetBackups().GetVerdict() == "not_configured" {
		d.noBackups()
	}
	d.backupVerdict("backup", "group", d.backupHealth.GetBackups())
	d.backupVerdict("archive", "log", d.backupHealth.GetArchive())
}

func (d *Doctor) backupVerdict(check, subject string, h *rowlockv1.BackupHealth) {
	switch {
	case h.GetUnhealthy() && strings.Contains(h.GetReason(), archive.ErrDamaged.Error()): // The API reports the cause only as text.
		d.add(Bad, check, subject, "find out what damaged the file, and check what can be restored: "+
			"rowlock backup verify --log --from DESTINATION", "%s", phrase(h.GetReason()))
	case h.GetUnhealthy():
		d.add(Bad, check, subject, "check the destination, which may be full, missing or rejecting the credentials, and the leader's log",
			"%s", phrase(h.GetReason()))
	case h.GetVerdict() == "ok":
		d.good(check, subject, "%s", phrase(h.GetReason()))
	case h.GetVerdict() != "not_configured":
		d.add(Unknown, check, subject, "", "%s", phrase(h.GetReason()))
	}
}

// schedules reports the unhealthy schedules. They are warnings, because the cluster itself works. It also names healthy schedules whose
// latest ticks created no run, for an operator who wonders why.
func (d *Doctor) schedules(ctx context.Context, conn *grpc.ClientConn) error {
	unhealthy, skipping := 0, 0
	for request := (&rowlockv1.ListSchedulesRequest{Limit: 1000}); ; {
		page, err := rowlockv1.NewScheduleServiceClient(conn).ListSchedules(ctx, request)
		if err != nil {
			return err
		}
		for _, s := range page.GetSchedules() {
			h := s.GetHealth()
			if h == nil {
				d.add(Unknown, "schedule", "all", "upgrade the servers", "the leader does not report the health of schedules")
				return nil
			}
			verdict, reason := strings.ReplaceAll(h.GetVerdict(), "_", " "), strings.TrimSuffix(h.GetReason(), ".")
			if h.GetUnhealthy() {
				if unhealthy++; unhealthy <= maxNamed {
					d.add(Warning, "schedule", s.GetName(), "see its runs: rowlock schedule get "+s.GetName(), "%s: %s", verdict, reason)
				}
			} else if h.GetLostTicks() > 0 && !s.GetPaused() && skipping < maxNamed {
				skipping++
				d.add(Good, "schedule", s.GetName(), "", "its latest tick created no run, but it is still healthy: %s", reason)
			}
		}
		if request.Cursor = page.GetNextCursor(); request.Cursor == "" {
			break
		}
	}
	if unhealthy > maxNamed {
		d.add(Warning, "schedule", "all", "list them: rowlock schedule list --unhealthy --all", "%d more are unhealthy", unhealthy-maxNamed)
	}
	return nil
}

// queues reports the queues that have workers but are not draining. A queue without workers is common while they are scaled to zero.
func (d *Doctor) queues(ctx context.Context, conn *grpc.ClientConn) error {
	stuck := 0
	err := eachQueue(ctx, conn, false, func(q *rowlockv1.Queue) {
		if h := q.GetHealth(); h.GetVerdict() == "stuck" {
			if stuck++; stuck <= maxNamed {
				d.add(Warning, "queue", q.GetName(), "see all reasons: rowlock task explain "+h.GetTaskId(), "stuck: %s", phrase(h.GetReason()))
			}
		}
	})
	if stuck > maxNamed {
		d.add(Warning, "queue", "all", "list them: rowlock queue list --all", "%d more are stuck", stuck-maxNamed)
	}
	return err
}

// eachQueue calls visit for every queue that the caller can see.
func eachQueue(ctx context.Context, conn *grpc.ClientConn, stale bool, visit func(*rowlockv1.Queue)) error {
	for request := (&rowlockv1.ListQueuesRequest{Limit: 1000, Stale: stale}); ; {
		page, err := rowlockv1.NewQueueServiceClient(conn).ListQueues(ctx, request)
		for _, q := range page.GetQueues() {
			visit(q)
		}
		if request.Cursor = page.GetNextCursor(); request.Cursor == "" {
			return err
		}
	}
}

// alerts reports the alerts that cannot be delivered. Only admins may list alerts, and a client is not expected to be one.
func (d *Doctor) alerts(ctx context.Context, conn *grpc.ClientConn) error {
	list, err := rowlockv1.NewAlertServiceClient(conn).ListAlerts(ctx, &rowlockv1.ListAlertsRequest{Limit: 1000})
	if d.ClientOnly && status.Code(err) == codes.PermissionDenied {
		return nil
	}
	for _, a := range list.GetAlerts() {
		if a.GetProblem() != "" {
			d.add(Warning, "alert", a.GetName(), "repair the webhook, and check it: rowlock alert test "+a.GetName(),
				"cannot notify %s: %s", a.GetWebhook(), a.GetProblem())
		}
	}
	return err
}

// phrase converts a sentence from the server to the style of a finding.
func phrase(sentence string) string {
	if sentence == "" {
		return ""
	}
	return strings.ToLower(sentence[:1]) + strings.TrimSuffix(sentence[1:], ".")
}
