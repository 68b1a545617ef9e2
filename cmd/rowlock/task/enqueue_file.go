package task

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/rowlock/rowlock/cmd/rowlock/cli"
	"github.com/rowlock/rowlock/internal/base/advice"
	"github.com/rowlock/rowlock/internal/render"
	"github.com/rowlock/rowlock/internal/taskfile"
	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

// 'rowlock enqueue --from-file' sends a file in several requests, so it can be interrupted halfway.
// In this file, a batch is the tasks of one such request. It is unrelated to the batches of
// 'rowlock batch'.
//
// Each request's ID is derived from --request-id, so repeating the command resumes it without
// duplicates: for a request that the servers have already applied, they return the recorded
// response and enqueue nothing. Such a response is called replayed. enqueue_resume.go checks that
// the file has not changed in between, and enqueue_table.go has the flags for CSV and TSV.
//
// For example, if the first run of a file with three batches is killed before it sends the third:
//
//	batch  first run  second run, with the same --request-id
//	0      enqueued   replayed
//	1      enqueued   replayed
//	2      not sent   enqueued

// enqueueFile enqueues a file of tasks in batches. It validates the whole file before it sends any
// task.
func enqueueFile(
	p *cli.Program, cmd *cobra.Command, connect *cli.ClientFlags, out *cli.Output,
	call *cli.CallFlags, task *cli.TaskFlags, csv *tableFlags, queue string,
) (err error) {
	defaults, err := fileDefaults(p, cmd, call, task)
	if err != nil {
		return err
	}

	file, err := taskfile.Open(cmd.Context(), call.FromFile, p.Stdin, queue)
	if err != nil {
		return cli.Usagef("--from-file: %s", err)
	}
	defer func() { err = errors.Join(err, file.Close()) }()

	file.Default(defaults)
	if err := csv.configure(p, cmd.Flags(), file); err != nil {
		return cmp.Or(cmd.Context().Err(), err)
	}
	total, err := file.Check()
	if cmd.Context().Err() != nil {
		return cli.Exitf(cli.ExitFailed, "interrupted; nothing was enqueued")
	}
	if err != nil {
		return cli.Usagef("%s: %s%s; nothing was enqueued", call.FromFile, err, tableAdvice(err))
	}

	return connect.Run(cmd, func(ctx context.Context, c *cli.Connection) error {
		sender := &fileSender{
			p:         p,
			call:      call,
			taskAPI:   c.TaskAPI,
			total:     total,
			summaries: file.Summaries(),
		}

		// A request ID that the user supplied may belong to an interrupted run. Before anything is
		// sent, check that the batches of that run are unchanged in the file.
		if cmd.Flags().Changed("request-id") {
			if err := sender.verify(ctx); err != nil {
				return err
			}
		}

		sender.progress = p.Progress(int64(total), "enqueued", "tasks")
		sender.out = cli.NewList(out, sender.printIDs)
		err := file.Batches(func(batch taskfile.Batch) error { return sender.send(ctx, batch) })
		sender.progress.Stop()
		closeErr := sender.out.Close("No tasks.")
		if err == nil {
			err = closeErr
		}

		p.TellPast("at", defaults.GetRunAt(), "the tasks run immediately")
		return sender.summarize(err)
	})
}

// fileDefaults returns the task flags as defaults for the tasks in the file, or nil if no task flag
// is set.
func fileDefaults(
	p *cli.Program, cmd *cobra.Command, call *cli.CallFlags, task *cli.TaskFlags,
) (*rowlockv1.NewTask, error) {
	// The command has other flags too. Registering the task flags in an empty set yields their names.
	anySet := false
	taskFlags := pflag.NewFlagSet("", pflag.ContinueOnError)
	new(cli.TaskFlags).Add(taskFlags)
	taskFlags.VisitAll(func(flag *pflag.Flag) {
		anySet = anySet || cmd.Flags().Changed(flag.Name)
	})
	if !anySet {
		return nil, nil
	}

	payload := cmd.Flags().Lookup("payload")
	if call.FromFile == "-" && payload.Value.String() == "-" {
		return nil, cli.Usagef(
			"--from-file - and --payload - both read stdin: use a file for one of them")
	}
	return task.Part(p, cmd.Flags())
}

// fileSender sends the batches of a file and counts the results.
type fileSender struct {
	p        *cli.Program
	call     *cli.CallFlags
	taskAPI  rowlockv1.TaskServiceClient
	out      *render.List[fileResult]
	progress *cli.Progress
	total    int // the number of tasks in the file

	// summaries has the digest and the line range of each batch.
	summaries []taskfile.Summary
	// verified has the numbers of the batches that an earlier run sent with the same content.
	verified map[int]bool

	batchesSent  int
	accepted     int   // the number of tasks that the servers have accepted
	refused      int   // the number of tasks that the servers have rejected
	firstRefusal error // the error of the first rejected task

	// replayedTasks counts the tasks whose batch got a replayed response but is not in verified.
	// Those lines may have changed since the earlier run, so summarize warns about them.
	replayedTasks int
	// lastReplayedLine is the line number of the last task that replayedTasks counts.
	lastReplayedLine int
}

// fileResult is the result of enqueueing one task from a file.
type fileResult struct {
	Line int `json:"line"`
	render.Enqueued
	Error *render.Status `json:"error,omitempty"`
}

// send enqueues one batch. Its request ID is derived from --request-id and the batch number, so
// repeating the command creates no duplicates.
func (s *fileSender) send(ctx context.Context, batch taskfile.Batch) error {
	// A file that takes several requests can be left half sent. The request ID is printed before the
	// first request, because the command cannot print it after being killed.
	isFirstOfSeveral := s.batchesSent == 0 && len(batch.Tasks) < s.total
	if isFirstOfSeveral {
		fmt.Fprintf(s.p.Stderr,
			"To resume after an interruption, repeat the command with --request-id %s\n",
			advice.ShellWord(s.call.RequestID))
	}

	request := s.request(s.batchesSent)
	request.Tasks = batch.Tasks
	resp, err := s.taskAPI.Enqueue(ctx, request)
	if err != nil {
		return cli.InLine(err, batch.Lines)
	}

	unverified := resp.GetReplayed() && !s.verified[s.batchesSent]
	s.batchesSent++
	if unverified {
		s.replayedTasks += len(batch.Tasks)
		s.lastReplayedLine = batch.Lines[len(batch.Lines)-1]
	}

	page := make([]fileResult, len(resp.GetResults()))
	for i, result := range resp.GetResults() {
		page[i] = fileResult{
			Line:     batch.Lines[i],
			Error:    render.NewStatus(result.GetError()),
			Enqueued: render.Enqueued{TaskID: result.GetTaskId(), Existing: result.GetExisting()},
		}
		if page[i].Error == nil {
			s.accepted++
			continue
		}
		s.refused++
		if s.firstRefusal == nil {
			code := cli.ExitCode(result.GetError().GetCode())
			s.firstRefusal = cli.Exitf(code, "line %d: %s", batch.Lines[i], describeRefusal(result))
		}
	}

	// Remove the progress bar from the terminal while the results are printed.
	s.progress.Clear()
	defer s.progress.Add(len(page))
	return s.out.Page(page)
}

// printIDs prints the IDs of the accepted tasks, one per line.
func (s *fileSender) printIDs(t *render.Table, page []fileResult) {
	for _, result := range page {
		if result.Error == nil {
			t.Line(result.TaskID)
		}
	}
}

// summarize prints a summary and returns the command's error. If err is not nil, it adds advice on
// how to resume.
func (s *fileSender) summarize(err error) error {
	if err != nil {
		code, text := cli.Explain(context.Background(), err)
		return cli.Exitf(code,
			"%s; %d of %s are known to be enqueued; to resume without duplicates, repeat the command with --request-id %s",
			text, s.accepted, render.Count(s.total, "task"), advice.ShellWord(s.call.RequestID))
	}

	fmt.Fprintf(s.p.Stderr, "Enqueued %d of %s.\n", s.accepted, render.Count(s.total, "task"))
	if s.replayedTasks > 0 {
		fmt.Fprintf(s.p.Stderr,
			"The results for %s were replayed from an earlier request. "+
				"If you changed the file at or before line %d since then, tasks may be missing or duplicated.\n",
			render.Count(s.replayedTasks, "task"), s.lastReplayedLine)
	}
	if s.firstRefusal != nil {
		code, text := cli.Explain(context.Background(), s.firstRefusal)
		return cli.Exitf(code, "%s refused, the first in %s", render.Count(s.refused, "task"), text)
	}
	return nil
}
