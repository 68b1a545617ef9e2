# What the OpenAPI file says of the API as a whole.
openapiOptions:
  file:
    - file: rpc/rowlockv1/task.proto
      option:
        info:
          title: Rowlock
          version: v1
          license:
            name: Apache-2.0
  # The fields without which the server refuses a request. TestRequiredFields checks them.
  message:
    - {message: rowlock.v1.EnqueueRequest, option: {jsonSchema: {required: [tasks]}}}
    - {message: rowlock.v1.NewTask, option: {jsonSchema: {required: [queue]}}}
    - {message: rowlock.v1.RetryTasksRequest, option: {jsonSchema: {required: [ids]}}}
    - {message: rowlock.v1.CorrectTasksRequest, option: {jsonSchema: {required: [corrections]}}}
    - {message: rowlock.v1.EditTasksRequest, option: {jsonSchema: {required: [corrections]}}}
    - {message: rowlock.v1.Correction, option: {jsonSchema: {required: [id]}}}
    - {message: rowlock.v1.MoveTasksRequest, option: {jsonSchema: {required: [ids, queue]}}}
    - {message: rowlock.v1.DeleteTasksRequest, option: {jsonSchema: {required: [ids]}}}
    - {message: rowlock.v1.ResetTasksRequest, option: {jsonSchema: {required: [ids]}}}
    - {message: rowlock.v1.ImportTasksRequest, option: {jsonSchema: {required: [tasks]}}}
    - {message: rowlock.v1.Task, option: {jsonSchema: {required: [id, queue, state]}}}
    - {message: rowlock.v1.EnqueueGraphRequest, option: {jsonSchema: {required: [tasks]}}}
    - {message: rowlock.v1.OpenSessionRequest, option: {jsonSchema: {required: [worker]}}}
    - {message: rowlock.v1.WorkerInfo, option: {jsonSchema: {required: [worker_id, queues]}}}
    - {message: rowlock.v1.QueueWeight, option: {jsonSchema: {required: [queue]}}}
    - {message: rowlock.v1.HeldLease, option: {jsonSchema: {required: [task_id]}}}
    - {message: rowlock.v1.LeaseProgress, option: {jsonSchema: {required: [task_id]}}}
    - {message: rowlock.v1.Outcome, option: {jsonSchema: {required: [task_id, token]}}}
    - {message: rowlock.v1.CompleteRequest, option: {jsonSchema: {required: [token]}}}
    - {message: rowlock.v1.FailRequest, option: {jsonSchema: {required: [token]}}}
    - {message: rowlock.v1.SnoozeRequest, option: {jsonSchema: {required: [token]}}}
    - {message: rowlock.v1.ReleaseRequest, option: {jsonSchema: {required: [token]}}}
    - {message: rowlock.v1.WriteJournalRequest, option: {jsonSchema: {required: [writes]}}}
    - {message: rowlock.v1.SuspendRequest, option: {jsonSchema: {required: [token]}}}
    - {message: rowlock.v1.SignalTaskRequest, option: {jsonSchema: {required: [name]}}}
    - {message: rowlock.v1.RetryFromStepRequest, option: {jsonSchema: {required: [name]}}}
    - {message: rowlock.v1.CompleteStepRequest, option: {jsonSchema: {required: [name]}}}
    - {message: rowlock.v1.WriteStreamRequest, option: {jsonSchema: {required: [writes]}}}
    - {message: rowlock.v1.StreamWrite, option: {jsonSchema: {required: [task_id, token, step, run]}}}
    - {message: rowlock.v1.OutputChunk, option: {jsonSchema: {required: [task_id, token, attempt, sequence]}}}
    - {message: rowlock.v1.StartOperationRequest, option: {jsonSchema: {required: [action]}}}
    - {message: rowlock.v1.CountOperationRequest, option: {jsonSchema: {required: [action]}}}
    - {message: rowlock.v1.SetQueueRequest, option: {jsonSchema: {required: [name]}}}
    - {message: rowlock.v1.ScheduleSpec, option: {jsonSchema: {required: [expression]}}}
    - {message: rowlock.v1.BackfillScheduleRequest, option: {jsonSchema: {required: [from]}}}
    - {message: rowlock.v1.CreateTokenRequest, option: {jsonSchema: {required: [name]}}}
    - {message: rowlock.v1.Grant, option: {jsonSchema: {required: [role]}}}
