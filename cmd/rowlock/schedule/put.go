package schedule

import (
	"context"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/rowlock/rowlock/cmd/rowlock/cli"
	"github.com/rowlock/rowlock/internal/clusterfile"
	"github.com/rowlock/rowlock/internal/taskfile"
	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

// 'schedule put' and 'schedule set' (set.go) share their flags, and both store a whole schedule.
// They differ in what the flags are applied to: put starts from an empty schedule, and set from the
// stored one. A tick is one scheduled time, and a schedule's template is what each tick enqueues: a
// task, a workflow or a batch.

func putCommand(p *cli.Program) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "put NAME QUEUE (--cron EXPRESSION | --every DURATION)",
		Short: "Create or replace a schedule",
		Long: `Create or replace a schedule that enqueues a task in QUEUE on each tick. Omitted flags are reset to their
defaults; use 'schedule set' for a partial update. A paused schedule stays paused.

--cron takes five fields (minute, hour, day of month, month, day of week), an optional leading seconds field,
or @hourly, @daily, @weekly, @monthly or @yearly. Day fields also accept L (last day of the month), 15W
(weekday nearest the 15th), tue#1 (first Tuesday) and friL (last Friday). Repeat --cron to combine
expressions. With --dialect, they are translated from the syntax of another scheduler. The output describes
the schedule in words: check it with --dry-run.

Expressions use the time zone in --zone. A time skipped by daylight saving fires when the clock moves forward,
and a repeated time fires once. Expressions with * as the hour follow elapsed time. --every 2w or 3d keeps
the local time of --start; --every 24h is elapsed time. With --zone, --start and --end also accept a local
time or date, such as '2030-01-31 09:00'.

Task options are the same as for 'rowlock enqueue'. In the payload and the unique key, {{nominal_time}}
expands to the tick's time (RFC 3339, UTC), {{nominal_unix}} to its Unix time, {{nominal_date}} to its date in
--zone, and {{schedule}} to the schedule name.

A tick is missed if it is more than --grace late, for example after an outage. --misfire fire-once fires the
latest missed tick, --misfire skip fires none, and --catch-up N fires the latest N.

--overlap applies while a task from an earlier tick is unfinished:

  skip             skip the tick
  allow            enqueue another task
  queue-one        hold one tick until the earlier task finishes
  replace-waiting  enqueue another task, and cancel the earlier one if it has not started
  terminate        cancel the earlier task and start immediately
  cancel           cancel the earlier task and wait for its worker to stop

With --workflow FILE, each tick submits a workflow (see 'rowlock workflow submit'). With --batch FILE, each
tick creates, fills and closes a batch:

  {"name": "nightly", "queue": "etl", "tasks": [{"payload": {"file": "a.csv"}}, {"payload": {"file": "b.csv"}}],
   "on_success": {"queue": "ops", "kind": "report"}}

In both cases, omit QUEUE, because the file specifies it. The run finishes when all its tasks have finished.

--max-runs and --max-failures stop the schedule until you run 'schedule resume'. An edit keeps the count of
runs, unless it gives new times to a schedule that has used them all, and clears the count of failures.

A run is overdue unless it succeeds within --deadline. The default is the schedule's interval, up to a day,
plus a minute. Without --deadline, a run is also reported if it has no worker for a minute, or has been
retrying for a minute. With --deadline, those reports wait until the deadline too.`,
		Example: `  rowlock schedule put nightly reports --cron '30 2 * * *' --zone Europe/Berlin --kind build --payload '{"for":"{{nominal_time}}"}'
  rowlock schedule put poll mail --every 90s --jitter 10s --overlap skip --timeout 1m
  rowlock schedule put month-end books --cron '0 22 L * *' --catch-up 3 --dry-run
  rowlock schedule put digest mail --cron '30 8 * * mon-fri' --cron '0 10 * * sat,sun'
  rowlock schedule put payroll books --dialect quartz --cron '0 30 8 ? * 6L' --except '*-12-24..*-12-31'
  rowlock schedule put close-day --cron '0 1 * * *' --workflow close-day.json`,
		Args: checkPutArgs,
	}

	connect := p.ClientFlags(cmd.Flags())
	out := p.OutputFlag(cmd)
	connect.PayloadKeys(cmd.Flags())
	var given scheduleFlags
	given.add(cmd.Flags())

	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		request, err := given.requestFromFlags(p, cmd.Flags(), args[0], args[1:])
		if err != nil {
			return err
		}

		return connect.Run(cmd, func(ctx context.Context, c *cli.Connection) error {
			// A start in the past gets a warning only if the schedule is new, so look for the
			// schedule before it is stored. A failed lookup is ignored, because the put reports any
			// error that matters.
			var existing *rowlockv1.GetScheduleResponse
			if request.GetSpec().GetStartAt() != nil {
				get := &rowlockv1.GetScheduleRequest{Name: request.GetName()}
				existing, _ = c.ScheduleAPI.GetSchedule(ctx, get)
			}

			stored, err := send(ctx, p, c, request)
			if err != nil {
				return err
			}
			if existing.GetSchedule() == nil {
				p.TellPast("start", request.GetSpec().GetStartAt(), "the schedule starts now")
			}
			return printSchedule(p, out, stored)
		})
	}
	return cmd
}

// checkPutArgs validates the arguments of 'schedule put'. It detects an unquoted cron expression,
// whose remaining fields become extra arguments.
func checkPutArgs(cmd *cobra.Command, args []string) error {
	if err := cli.Args(1, -1)(cmd, args); err != nil {
		return err
	}

	crons, err := cmd.Flags().GetStringArray("cron")
	if err == nil && len(args) > 2 && len(crons) > 0 && !strings.ContainsAny(crons[0], " @") {
		return cli.Usagef(
			"--cron %q is only one field: put the whole expression in straight quotes, such as --cron '30 9 * * mon-fri'",
			crons[0])
	}
	return cli.Args(1, 2)(cmd, args)
}

// scheduleFlags contains the flags of 'schedule put' and 'schedule set'.
type scheduleFlags struct {
	// When the schedule ticks.
	cron    []string
	dialect string
	every   clusterfile.Interval
	except  []string
	zone    string
	jitter  time.Duration
	start   string
	end     string

	// What happens to a tick that is late, or that overlaps an earlier run.
	misfire string
	catchUp uint32
	grace   time.Duration
	overlap string

	history     uint32
	maxRuns     uint32
	maxFailures uint32
	deadline    cli.Days
	paused      bool
	dryRun      bool

	// What each tick enqueues.
	task         cli.TaskFlags
	taskFlagSet  *pflag.FlagSet // the flags that task registers, which describe a single task
	workflowFile string
}

func (s *scheduleFlags) add(flags *pflag.FlagSet) {
	flags.StringArrayVar(&s.cron, "cron", nil,
		"cron expression, such as '30 2 * * mon-fri' or @hourly; repeatable")
	flags.StringVar(&s.dialect, "dialect", "",
		"syntax of --cron: quartz, spring, eventbridge, jenkins, crontab or kubernetes")
	flags.Var(&s.every, "every",
		"fixed interval in whole seconds, instead of --cron; days and weeks follow --zone")
	flags.StringArrayVar(&s.except, "except", nil,
		"dates without ticks, such as 2030-12-25 or '*-12-24..*-12-26'; repeatable")
	flags.StringVar(&s.zone, "zone", "",
		"time zone of the schedule, such as Europe/Berlin (default UTC)")
	flags.DurationVar(&s.jitter, "jitter", 0,
		"maximum jitter for each tick; never delays it past the next tick")
	flags.StringVar(&s.start, "start", "", "earliest tick time, such as 2030-01-31T08:00:00Z")
	flags.StringVar(&s.end, "end", "", "latest tick time")

	flags.StringVar(&s.misfire, "misfire", "",
		"policy for missed ticks: fire-once, skip or catch-up (default fire-once)")
	flags.Uint32Var(&s.catchUp, "catch-up", 0,
		"maximum number of missed ticks to fire, up to 1000")
	flags.DurationVar(&s.grace, "grace", 0,
		"how late a tick may be before it is missed (default 1m)")
	flags.StringVar(&s.overlap, "overlap", "",
		"overlap policy: skip, allow, queue-one, replace-waiting, terminate or cancel (default skip)")

	flags.Uint32Var(&s.history, "history", 0,
		"number of ticks to keep in the history, up to 1000 (default 100)")
	flags.Uint32Var(&s.maxRuns, "max-runs", 0, "stop after this many runs (default never)")
	flags.Uint32Var(&s.maxFailures, "max-failures", 0,
		"stop after this many consecutive dead letters (default never)")
	flags.Var(&s.deadline, "deadline",
		"report a run as overdue if it has not succeeded this long after its tick, and don't report a missing worker before then; 0 for the default")

	flags.BoolVar(&s.paused, "paused", false, "pause the schedule")
	flags.BoolVar(&s.dryRun, "dry-run", false,
		"validate the schedule and show its next ticks without saving it")

	flags.StringVar(&s.workflowFile, "workflow", "",
		"workflow file to submit on each tick, or - for stdin")
	s.taskFlagSet = pflag.NewFlagSet("task", pflag.ContinueOnError)
	s.task.Add(s.taskFlagSet)

	// For a schedule, the task flag --batch names a file instead of an existing batch.
	batch := s.taskFlagSet.Lookup("batch")
	batch.Usage = "batch file to submit on each tick, or - for stdin"
	flags.AddFlagSet(s.taskFlagSet)

	for _, name := range unsupportedTaskFlags {
		_ = flags.MarkHidden(name)
	}
}

// readTemplate sets what each tick enqueues, from the file of --workflow or --batch, or else from
// the task flags and the queue argument. queueArgs has that argument, or is empty if it was
// omitted.
func (s *scheduleFlags) readTemplate(
	p *cli.Program, flags *pflag.FlagSet, schedule *rowlockv1.Schedule, queueArgs []string,
) (err error) {
	fileFlag := ""
	for _, name := range []string{"workflow", "batch"} {
		if flags.Changed(name) {
			fileFlag = name
		}
	}

	if fileFlag == "" {
		if len(queueArgs) == 0 {
			return cli.Usagef(
				"a queue is required: use 'rowlock schedule put NAME QUEUE', or pass --workflow or --batch")
		}
		schedule.Task, err = s.task.Task(p, flags, queueArgs[0])
		return err
	}

	if len(queueArgs) > 0 {
		return cli.Usagef("omit the queue %s: the --%s file specifies the queues",
			queueArgs[0], fileFlag)
	}
	if other := s.changedTaskFlag(fileFlag); other != "" {
		return cli.Usagef(
			"--%s applies only to single-task schedules: set task options in the --%s file",
			other, fileFlag)
	}

	path := flags.Lookup(fileFlag).Value.String()
	if err := readTemplateFile(p, fileFlag, path, schedule); err != nil {
		return cli.Usagef("--%s %s: %s; nothing was stored", fileFlag, path, err)
	}
	return nil
}

// readTemplateFile replaces a schedule's template with the contents of a file. flag is "workflow"
// or "batch".
func readTemplateFile(p *cli.Program, flag, path string, schedule *rowlockv1.Schedule) error {
	schedule.Task = nil
	schedule.Workflow = nil
	schedule.Batch = nil

	text, err := taskfile.ReadWhole(path, p.Stdin)
	if err != nil {
		return err
	}
	if flag == "batch" {
		schedule.Batch, err = taskfile.ParseBatch(text)
		return err
	}

	graph, err := taskfile.ParseGraph(text)
	if err != nil {
		return err
	}
	schedule.Workflow = &rowlockv1.ScheduledWorkflow{Name: graph.GetName(), Tasks: graph.GetTasks()}
	return nil
}

// changedTaskFlag returns the name of a single-task flag that was set, ignoring the flag named
// except. It returns "" if there is none. The exception is needed because --batch is registered as
// a task flag.
func (s *scheduleFlags) changedTaskFlag(except string) (name string) {
	s.taskFlagSet.VisitAll(func(f *pflag.Flag) {
		if name == "" && f.Changed && f.Name != except {
			name = f.Name
		}
	})
	return name
}

// unsupportedTaskFlags are the flags of 'enqueue' that do not apply to a recurring task.
var unsupportedTaskFlags = []string{
	"at", "depends-on", "depends-on-failure", "depends-on-end", "cancel-on-parent-failure",
}

// requestFromFlags builds a complete schedule from the flags.
func (s *scheduleFlags) requestFromFlags(
	p *cli.Program, flags *pflag.FlagSet, name string, queueArgs []string,
) (*rowlockv1.PutScheduleRequest, error) {
	// For these flags, zero would silently select the default.
	ranges := map[string]string{
		"history":      "1 to 1000",
		"catch-up":     "1 to 1000",
		"max-runs":     "1 or more",
		"max-failures": "1 or more",
	}
	for flag, want := range ranges {
		if f := flags.Lookup(flag); f.Changed && f.Value.String() == "0" {
			return nil, cli.Usagef("--%s 0: want %s; omit it for the default", flag, want)
		}
	}

	schedule := &rowlockv1.Schedule{Name: name}
	if err := s.applySettings(flags, schedule); err != nil {
		return nil, err
	}
	if schedule.GetSpec().GetExpression() == "" {
		return nil, cli.Usagef("--cron or --every is required")
	}
	if err := s.readTemplate(p, flags, schedule, queueArgs); err != nil {
		return nil, err
	}
	return s.putRequest(schedule), nil
}

// putRequest returns the request that stores a schedule. If the schedule was read from the servers, the
// request is conditional, and keeps its declaration.
func (s *scheduleFlags) putRequest(schedule *rowlockv1.Schedule) *rowlockv1.PutScheduleRequest {
	return &rowlockv1.PutScheduleRequest{
		Name:            schedule.GetName(),
		Spec:            schedule.GetSpec(),
		Task:            schedule.GetTask(),
		Workflow:        schedule.GetWorkflow(),
		Batch:           schedule.GetBatch(),
		Misfire:         schedule.GetMisfire(),
		Overlap:         schedule.GetOverlap(),
		HistoryTicks:    schedule.GetHistoryTicks(),
		MaxRuns:         schedule.GetMaxRuns(),
		MaxFailures:     schedule.GetMaxFailures(),
		DeadlineSeconds: schedule.GetDeadlineSeconds(),
		Paused:          schedule.GetPaused(),
		Etag:            schedule.GetEtag(),
		Declared:        schedule.GetDeclared(),
		DryRun:          s.dryRun,
		RequestId:       cli.NewRequestID(),
	}
}

// applySettings applies the timing and policy flags that were set to a schedule, and leaves the other
// fields unchanged.
func (s *scheduleFlags) applySettings(flags *pflag.FlagSet, schedule *rowlockv1.Schedule) error {
	for _, pair := range [][2]string{{"cron", "every"}, {"workflow", "batch"}} {
		if err := cli.AtMostOne(flags, pair[0], pair[1]); err != nil {
			return err
		}
	}
	for _, flag := range unsupportedTaskFlags {
		if flags.Changed(flag) {
			return cli.Usagef(
				"--%s does not apply to schedules: each tick creates a separate task", flag)
		}
	}

	if schedule.GetSpec() == nil {
		schedule.Spec = &rowlockv1.ScheduleSpec{}
	}
	if schedule.GetMisfire() == nil {
		schedule.Misfire = &rowlockv1.Misfire{}
	}
	if err := s.applyTiming(flags, schedule.GetSpec()); err != nil {
		return err
	}
	if err := s.applyDurations(flags, schedule); err != nil {
		return err
	}

	if flags.Changed("history") {
		schedule.HistoryTicks = s.history
	}
	if flags.Changed("max-runs") {
		schedule.MaxRuns = s.maxRuns
	}
	if flags.Changed("max-failures") {
		schedule.MaxFailures = s.maxFailures
	}

	// --paused can pause a schedule, but omitting it does not resume one.
	schedule.Paused = schedule.GetPaused() || s.paused
	return s.applyPolicies(flags, schedule)
}

// applyDurations applies --jitter, --grace and --deadline.
func (s *scheduleFlags) applyDurations(flags *pflag.FlagSet, schedule *rowlockv1.Schedule) error {
	durations := []struct {
		flag  string
		value time.Duration
		field *float64
	}{
		{"jitter", s.jitter, &schedule.Spec.JitterSeconds},
		{"grace", s.grace, &schedule.Misfire.GraceSeconds},
		{"deadline", time.Duration(s.deadline), &schedule.DeadlineSeconds},
	}
	for _, d := range durations {
		changed := flags.Changed(d.flag)

		// A zero grace period is refused, because the API would read it as the default.
		zeroGrace := changed && d.value == 0 && d.flag == "grace"
		if d.value < 0 || zeroGrace {
			return cli.Usagef("--%s %s: want more than 0", d.flag, d.value)
		}
		if changed {
			*d.field = d.value.Seconds()
		}
	}
	return nil
}

// applyTiming applies the flags for the expression, time zone, start and end.
func (s *scheduleFlags) applyTiming(
	flags *pflag.FlagSet, spec *rowlockv1.ScheduleSpec,
) (err error) {
	every := s.every.Length
	tooShort := flags.Changed("every") && every < time.Second
	if tooShort || every%time.Second != 0 {
		return cli.Usagef("--every %s: want whole seconds, at least 1s", every)
	}
	spec.Expression, err = s.expression(spec.GetExpression(), flags.Changed("except"))
	if err != nil {
		return err
	}

	// The zone comes first, because a local start or end is read in it.
	if flags.Changed("zone") {
		spec.TimeZone = s.zone
	}
	if flags.Changed("start") {
		if spec.StartAt, err = readBound("start", s.start, spec.GetTimeZone()); err != nil {
			return err
		}
	}
	if flags.Changed("end") {
		spec.EndAt, err = readBound("end", s.end, spec.GetTimeZone())
	}
	return err
}

// applyPolicies applies --misfire, --catch-up and --overlap. The flags' values use hyphens where
// the API uses underscores.
//
// For example, if the stored policy is catch-up with a limit of 3, 'schedule set' gives:
//
//	--catch-up 5                  catch-up, with a limit of 5
//	--misfire catch-up            catch-up, still with a limit of 3
//	--misfire skip                skip, and the limit is cleared
//	--misfire skip --catch-up 5   a usage error
func (s *scheduleFlags) applyPolicies(flags *pflag.FlagSet, schedule *rowlockv1.Schedule) error {
	apiName := func(value string) string {
		return strings.ReplaceAll(strings.ToLower(value), "-", "_")
	}

	// --catch-up N implies --misfire catch-up.
	if s.misfire == "" && flags.Changed("catch-up") {
		s.misfire = "catch-up"
	}

	if s.misfire != "" {
		number, ok := rowlockv1.Misfire_Policy_value[apiName(s.misfire)]
		if !ok {
			return cli.Usagef("--misfire %q: want fire-once, skip or catch-up", s.misfire)
		}
		schedule.Misfire.Policy = rowlockv1.Misfire_Policy(number)
	}

	// Under the catch-up policy, a stored limit stays unless --catch-up replaces it. Under any other
	// policy, the assignment clears the stored limit: s.catchUp is either zero or refused below.
	catchesUp := schedule.GetMisfire().GetPolicy() == rowlockv1.Misfire_catch_up
	if flags.Changed("catch-up") || !catchesUp {
		schedule.Misfire.CatchUpTicks = s.catchUp
	}

	if s.overlap != "" {
		number, ok := rowlockv1.Overlap_Policy_value[apiName(s.overlap)]
		if !ok {
			return cli.Usagef(
				"--overlap %q: want skip, allow, queue-one, replace-waiting, terminate or cancel",
				s.overlap)
		}
		schedule.Overlap = rowlockv1.Overlap_Policy(number)
	}

	switch {
	case catchesUp && schedule.GetMisfire().GetCatchUpTicks() == 0:
		return cli.Usagef(
			"--misfire catch-up requires --catch-up N, the maximum number of missed ticks to fire")
	case !catchesUp && s.catchUp > 0:
		return cli.Usagef("--catch-up requires --misfire catch-up")
	}
	return nil
}
