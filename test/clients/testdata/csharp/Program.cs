// Uses the generated client, and sets only the fields that it needs. The argument is the server's URL.

using System;
using System.Linq;
using System.Net.Http;
using Rowlock;

var http = new HttpClient();
var tasks = new TaskServiceClient(args[0], http);
var workers = new WorkerServiceClient(args[0], http);
var schedules = new ScheduleServiceClient(args[0], http);

// Unset times and priorities are not sent.
var id = await Enqueue(new NewTask { Queue = "mail", Payload_json = new { to = "ann" } });
var task = await Get(id);
Expect("the state of a new task", task.State.ToString(), "Pending");
Expect("the default priority", task.Priority, 5L);
Expect("the time at which a pending task finished", task.Finished_at, null);

// Those that are set are sent, even if they are zero.
var time = new DateTimeOffset(2100, 1, 2, 3, 4, 5, TimeSpan.Zero);
var later = await Enqueue(new NewTask { Queue = "mail", Run_at = time, Priority = 0, Backoff = new Backoff { Delays_seconds = [1] } });
Expect("the time", (await Get(later)).Run_at, time);
Expect("the lowest priority", (await Get(later)).Priority, 0L);

// An edit changes only the fields that are set.
await tasks.EditTasksAsync(new EditTasksRequest { Corrections = [new Correction { Id = id, Timeout_seconds = 60 }] });
Expect("the priority after an edit", (await Get(id)).Priority, 5L);

// An outcome has only one of its alternatives.
var worker = new WorkerInfo { Worker_id = "csharp", Queues = [new QueueWeight { Queue = "mail" }] };
var session = (await workers.OpenSessionAsync(new OpenSessionRequest { Worker = worker })).Session_id;
var leased = (await workers.LeaseAsync(session, new LeaseBody { Wait_seconds = 30 })).Tasks.Single();
Expect("the payload", (string)((dynamic)leased.Payload_json).to, "ann");
var outcome = new Outcome { Task_id = id, Token = leased.Token, Completed_json = new { sent = true } };
Expect("the acknowledgment", (await workers.ExchangeAsync(session, new ExchangeBody { Outcomes = [outcome] })).Acked.Single(), leased.Token);
Expect("the state after the outcome", (await Get(id)).State.ToString(), "Completed");

// A route with a path parameter has its own type of body.
await tasks.RescheduleTaskAsync(later, new RescheduleTaskBody { Delay_seconds = 3600 });
Expect("the priority after rescheduling", (await Get(later)).Priority, 0L);
Expect("whether the task was moved forward", (await Get(later)).Run_at < time, true);

// A response has null where the payload is that JSON value.
var empty = await Enqueue(new NewTask { Queue = "other", Payload = "null"u8.ToArray() });
Expect("the null payload", (await tasks.GetTaskAsync(empty, null, null)).Payload_json, null);

var yearly = new PutScheduleBody { Spec = new ScheduleSpec { Expression = "@yearly" }, Task = new NewTask { Queue = "reports" } };
var schedule = (await schedules.PutScheduleAsync("yearly", yearly)).Schedule;
Expect("the end of the schedule", schedule.Spec.End_at, null);

async System.Threading.Tasks.Task<string> Enqueue(NewTask task)
{
    var result = (await tasks.EnqueueAsync(new EnqueueRequest { Tasks = [task] })).Results.Single();
    Expect("the error of an enqueue", result.Error?.Message, null);
    return result.Task_id;
}

async System.Threading.Tasks.Task<Rowlock.Task> Get(string id) => (await tasks.GetTaskAsync(id, null, null)).Task;

static void Expect(string what, object got, object want)
{
    if (!Equals(got, want)) throw new Exception($"{what} is {got ?? "null"}, want {want ?? "null"}");
}
