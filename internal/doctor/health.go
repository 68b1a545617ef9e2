package doctor

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/store/archive"
)

// maxNamed is how many unhealthy schedules, queues with one verdict, and quarantined tasks get a
// finding of their own.
const maxNamed = 20

// work reports the leader's verdicts on backups, schedules and queues, quota use, failed alerts,
// expiring tokens and quarantined tasks. It needs only the API port.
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
	}{
		{"backup", d.backupVerdicts}, {"schedule", d.schedules}, {"queue", d.queues}, {"quota", d.quotas}, {"alert", d.alerts}, {"token", d.tokenExpiry},
		{"task", d.quarantined}, // last, because it scans the dead letters and may time out
	} {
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

// schedules reports the unhealthy schedules. They are warnings, because the cluster itself works.
// It also names healthy schedules whose latest ticks created no run, for an operator who wonders
// why.
func (d *Doctor) schedules(ctx context.Context, conn *grpc.ClientConn) error {
	var unhealthy unhealthySchedules
	skipping, paused := 0, 0
	for request := (&rowlockv1.ListSchedulesRequest{Limit: 1000}); ; {
		page, err := rowlockv1.NewScheduleServiceClient(conn).ListSchedules(ctx, request)
		if err != nil {
			return err
		}
		for _, s := range page.GetSchedules() {
			if s.GetPaused() {
				paused++
			}
			h := s.GetHealth()
			if h == nil {
				d.add(Unknown, "schedule", "all", "upgrade the servers", "the leader does not report the health of schedules")
				return nil
			}
			if h.GetUnhealthy() {
				unhealthy.add(s)
			} else if h.GetLostTicks() > 0 && !s.GetPaused() && skipping < maxNamed {
				skipping++
				reason := strings.TrimSuffix(h.GetReason(), ".")
				d.add(Good, "schedule", s.GetName(), "", "its latest tick created no run, but it is still healthy: %s", reason)
			}
		}
		request.Cursor = page.GetNextCursor()
		if request.Cursor == "" {
			break
		}
	}
	unhealthy.report(d)
	d.pausedSchedules(paused)
	return nil
}

// unhealthySchedules chooses the schedules that get a finding of their own. Queues take turns, so
// that an outage of one queue's schedules does not hide a failure in another queue.
type unhealthySchedules struct {
	total   int
	byQueue map[string]int
	named   []unhealthySchedule // up to maxNamed, by turn
}

type unhealthySchedule struct {
	name   string
	queue  string // of its first task
	health *rowlockv1.ScheduleHealth
	turn   int // its position among the unhealthy schedules of its queue
}

func (u *unhealthySchedules) add(s *rowlockv1.Schedule) {
	queue := s.GetTask().GetQueue()
	if tasks := slices.Concat(s.GetWorkflow().GetTasks(), s.GetBatch().GetTasks()); len(tasks) > 0 {
		queue = tasks[0].GetQueue()
	}
	if u.byQueue == nil {
		u.byQueue = map[string]int{}
	}
	u.total++
	u.byQueue[queue]++
	u.named = append(u.named, unhealthySchedule{s.GetName(), queue, s.GetHealth(), u.byQueue[queue]})
	slices.SortStableFunc(u.named, func(a, b unhealthySchedule) int { return cmp.Compare(a.turn, b.turn) })
	u.named = u.named[:min(len(u.named), maxNamed)]
}

func (u *unhealthySchedules) report(d *Doctor) {
	for _, s := range u.named {
		d.add(Warning, "schedule", s.name, "see its runs in queue "+s.queue+": rowlock schedule get "+s.name,
			"%s: %s", strings.ReplaceAll(s.health.GetVerdict(), "_", " "), strings.TrimSuffix(s.health.GetReason(), "."))
	}
	if more := u.total - len(u.named); more > 0 {
		d.add(Warning, "schedule", "all", "list them: rowlock schedule list --unhealthy --all", "%d more are unhealthy", more)
	}
}

// queues reports the unhealthy queues. They are warnings, because the cluster itself works, and
// workers may be scaled to zero on purpose.
func (d *Doctor) queues(ctx context.Context, conn *grpc.ClientConn) error {
	found := map[string]int{} // by verdict, so that queues without workers leave room for the stuck ones
	var warnings queueWarnings
	err := eachQueue(ctx, conn, false, func(q *rowlockv1.Queue) {
		warnings.add(d, q)
		h := q.GetHealth()
		if !h.GetUnhealthy() {
			return
		}
		verdict := strings.ReplaceAll(h.GetVerdict(), "_", " ")
		found[verdict]++
		if found[verdict] <= maxNamed {
			d.add(Warning, "queue", q.GetName(), "see all reasons: rowlock task explain "+h.GetTaskId(), "%s: %s", verdict, phrase(h.GetReason()))
		}
	})
	for _, verdict := range slices.Sorted(maps.Keys(found)) {
		if more := found[verdict] - maxNamed; more > 0 {
			d.add(Warning, "queue", "all", "list them: rowlock queue list --all", "%s: %d more queues", verdict, more)
		}
	}
	warnings.reportRest(d)
	return err
}

// quarantined names the tasks that became dead letters because their workers died or reported no
// outcome.
func (d *Doctor) quarantined(ctx context.Context, conn *grpc.ClientConn) error {
	const where = `reason == "poison"`
	request := &rowlockv1.ListTasksRequest{
		States: []rowlockv1.Task_State{rowlockv1.Task_dead_letter}, Where: where, OmitPayload: true, Limit: maxNamed + 1,
	}
	for named := 0; ; {
		page, err := rowlockv1.NewTaskServiceClient(conn).ListTasks(ctx, request)
		if status.Code(err) == codes.PermissionDenied { // a producer's or worker's token may not list tasks
			return nil
		}
		for _, t := range page.GetTasks() {
			if named == maxNamed {
				d.add(Warning, "task", "all", "list them: rowlock dlq list --where '"+where+"'", "more than %d tasks are quarantined", maxNamed)
				return nil
			}
			named++
			d.add(Warning, "task", t.GetId(), "check the workers' logs and memory limits, and see: rowlock task explain "+t.GetId(),
				"quarantined in queue %s, because its workers died or reported no outcome", t.GetQueue())
		}
		request.Cursor = page.GetNextCursor()
		if request.Cursor == "" {
			return err
		}
	}
}

// eachQueue calls visit for every queue that the caller can see.
func eachQueue(ctx context.Context, conn *grpc.ClientConn, stale bool, visit func(*rowlockv1.Queue)) error {
	for request := (&rowlockv1.ListQueuesRequest{Limit: 1000, Stale: stale}); ; {
		page, err := rowlockv1.NewQueueServiceClient(conn).ListQueues(ctx, request)
		for _, q := range page.GetQueues() {
			visit(q)
		}
		request.Cursor = page.GetNextCursor()
		if request.Cursor == "" {
			return err
		}
	}
}

// alerts reports the alerts that cannot be delivered. Only admins may list alerts, and a client is
// not expected to be one.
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
