# The HTTP paths of the API. They stand here, not in the protos, so that the Go SDK links no gateway code.
#
# What is a PUT or DELETE can be a POST too, and verbs.go takes a slash for the colon before a verb.
#
# WorkerService.Work has none: it is a bidirectional stream and needs gRPC.
type: google.api.Service
config_version: 3

http:
  rules:
    # Tasks
    - selector: rowlock.v1.TaskService.OpenProducer
      post: /v1/producers
      body: "*"
    - selector: rowlock.v1.TaskService.Enqueue
      post: /v1/tasks
      body: "*"
    - selector: rowlock.v1.TaskService.GetTask
      get: /v1/tasks/{id}
      additional_bindings:
        - get: /v1/tasks:get
    - selector: rowlock.v1.TaskService.ListTasks
      get: /v1/tasks
    - selector: rowlock.v1.TaskService.SearchTasks
      get: /v1/tasks:search
    - selector: rowlock.v1.TaskService.ExplainTask
      get: /v1/tasks/{id}:explain
    - selector: rowlock.v1.TaskService.CancelTasks
      post: /v1/tasks:cancel
      body: "*"
      additional_bindings:
        - post: /v1/tasks/{ids}:cancel
          body: "*"
    - selector: rowlock.v1.TaskService.RetryTasks
      post: /v1/tasks:retry
      body: "*"
      additional_bindings:
        - post: /v1/tasks/{ids}:retry
          body: "*"
    - selector: rowlock.v1.TaskService.CorrectTasks
      post: /v1/tasks:correct
      body: "*"
    - selector: rowlock.v1.TaskService.EditTasks
      post: /v1/tasks:edit
      body: "*"
    - selector: rowlock.v1.TaskService.RescheduleTask
      post: /v1/tasks/{id}:reschedule
      body: "*"
      additional_bindings:
        - post: /v1/tasks:reschedule
          body: "*"
    - selector: rowlock.v1.TaskService.MoveTasks
      post: /v1/tasks:move
      body: "*"
      additional_bindings:
        - post: /v1/tasks/{ids}:move
          body: "*"
    - selector: rowlock.v1.TaskService.DeleteTasks
      post: /v1/tasks:delete
      body: "*"
      additional_bindings:
        - delete: /v1/tasks/{ids}
        - post: /v1/tasks/{ids}:delete
          body: "*"
    - selector: rowlock.v1.TaskService.ImportTasks
      post: /v1/tasks:import
      body: "*"
    - selector: rowlock.v1.TaskService.ResetTasks
      post: /v1/tasks:reset
      body: "*"
      additional_bindings:
        - post: /v1/tasks/{ids}:reset
          body: "*"

    # Queues
    - selector: rowlock.v1.QueueService.ListQueues
      get: /v1/queues
    - selector: rowlock.v1.QueueService.GetQueue
      get: /v1/queues/{name}
    - selector: rowlock.v1.QueueService.SetQueue
      put: /v1/queues/{name}
      body: "*"
      additional_bindings:
        - post: /v1/queues
          body: "*"
        - post: /v1/queues/{name}
          body: "*"
    - selector: rowlock.v1.QueueService.PauseQueue
      post: /v1/queues/{name}:pause
      body: "*"
    - selector: rowlock.v1.QueueService.ResumeQueue
      post: /v1/queues/{name}:resume
      body: "*"
    - selector: rowlock.v1.QueueService.DrainQueue
      post: /v1/queues/{name}:drain
      body: "*"
    - selector: rowlock.v1.QueueService.PurgeQueue
      post: /v1/queues/{name}:purge
      body: "*"
    - selector: rowlock.v1.QueueService.DeleteQueue
      delete: /v1/queues/{name}
      additional_bindings:
        - post: /v1/queues/{name}:delete
          body: "*"
    - selector: rowlock.v1.QueueService.HoldTasks
      post: /v1/queues/{name}:hold
      body: "*"
    - selector: rowlock.v1.QueueService.LiftHold
      post: /v1/queues/{name}:lift
      body: "*"
    - selector: rowlock.v1.QueueService.SetKeyLimits
      post: /v1/queues/{name}:limit
      body: "*"
    - selector: rowlock.v1.QueueService.ListKeys
      get: /v1/queues/{name}/keys

    # Schedules
    - selector: rowlock.v1.ScheduleService.ListSchedules
      get: /v1/schedules
    - selector: rowlock.v1.ScheduleService.GetSchedule
      get: /v1/schedules/{name}
    - selector: rowlock.v1.ScheduleService.PutSchedule
      put: /v1/schedules/{name}
      body: "*"
      additional_bindings:
        - post: /v1/schedules
          body: "*"
        - post: /v1/schedules/{name}
          body: "*"
    - selector: rowlock.v1.ScheduleService.PauseSchedule
      post: /v1/schedules/{name}:pause
      body: "*"
    - selector: rowlock.v1.ScheduleService.ResumeSchedule
      post: /v1/schedules/{name}:resume
      body: "*"
    - selector: rowlock.v1.ScheduleService.AcknowledgeSchedule
      post: /v1/schedules/{name}:acknowledge
      body: "*"
    - selector: rowlock.v1.ScheduleService.TriggerSchedule
      post: /v1/schedules/{name}:trigger
      body: "*"
    - selector: rowlock.v1.ScheduleService.BackfillSchedule
      post: /v1/schedules/{name}:backfill
      body: "*"
    - selector: rowlock.v1.ScheduleService.ListScheduleHistory
      get: /v1/schedules/{name}/history
    - selector: rowlock.v1.ScheduleService.DeleteSchedule
      delete: /v1/schedules/{name}
      additional_bindings:
        - post: /v1/schedules/{name}:delete
          body: "*"
    # Workflows
    - selector: rowlock.v1.WorkflowService.EnqueueGraph
      post: /v1/workflows
      body: "*"
    - selector: rowlock.v1.WorkflowService.GetWorkflow
      get: /v1/workflows/{id}
    - selector: rowlock.v1.WorkflowService.ListWorkflows
      get: /v1/workflows
    - selector: rowlock.v1.WorkflowService.CancelWorkflow
      post: /v1/workflows/{id}:cancel
    # Batches
    - selector: rowlock.v1.BatchService.CreateBatch
      post: /v1/batches
      body: "*"
    - selector: rowlock.v1.BatchService.ListBatches
      get: /v1/batches
    - selector: rowlock.v1.BatchService.GetBatch
      get: /v1/batches/{id}
    - selector: rowlock.v1.BatchService.CloseBatch
      post: /v1/batches/{id}:close
      body: "*"
    - selector: rowlock.v1.BatchService.CancelBatch
      post: /v1/batches/{id}:cancel
      body: "*"

    # Workers
    - selector: rowlock.v1.WorkerService.ListWorkers
      get: /v1/workers
    - selector: rowlock.v1.WorkerService.GetWorker
      get: /v1/workers/{worker}
    - selector: rowlock.v1.WorkerService.DrainWorker
      post: /v1/workers/{worker}:drain
      body: "*"
    - selector: rowlock.v1.WorkerService.EvictWorker
      post: /v1/workers/{worker}:evict
      body: "*"
    - selector: rowlock.v1.WorkerService.OpenSession
      post: /v1/sessions
      body: "*"
    - selector: rowlock.v1.WorkerService.CloseSession
      delete: /v1/sessions/{session_id}
      additional_bindings:
        - post: /v1/sessions/{session_id}:close
          body: "*"
    - selector: rowlock.v1.WorkerService.Exchange
      post: /v1/sessions/{session_id}:exchange
      body: "*"
    - selector: rowlock.v1.WorkerService.Lease
      post: /v1/sessions/{session_id}:lease
      body: "*"
    - selector: rowlock.v1.WorkerService.Heartbeat
      post: /v1/sessions/{session_id}:heartbeat
      body: "*"
    - selector: rowlock.v1.WorkerService.Complete
      post: /v1/tasks/{task_id}:complete
      body: "*"
    - selector: rowlock.v1.WorkerService.Fail
      post: /v1/tasks/{task_id}:fail
      body: "*"
    - selector: rowlock.v1.WorkerService.Snooze
      post: /v1/tasks/{task_id}:snooze
      body: "*"
    - selector: rowlock.v1.WorkerService.Release
      post: /v1/tasks/{task_id}:release
      body: "*"

    # Durable steps
    - selector: rowlock.v1.StepService.WriteJournal
      post: /v1/journals:write
      body: "*"
    - selector: rowlock.v1.StepService.ReadJournal
      get: /v1/journals/{task_id}
    - selector: rowlock.v1.StepService.Suspend
      post: /v1/tasks/{task_id}:suspend
      body: "*"
    - selector: rowlock.v1.StepService.SignalTask
      post: /v1/tasks:signal
      body: "*"
      additional_bindings:
        - post: /v1/tasks/{task_id}:signal
          body: "*"
    - selector: rowlock.v1.StepService.ListSteps
      get: /v1/tasks/{task_id}/steps
    - selector: rowlock.v1.StepService.RetryFromStep
      post: /v1/tasks/{task_id}:rewind
      body: "*"
    - selector: rowlock.v1.StepService.CompleteStep
      post: /v1/tasks/{task_id}:complete-step
      body: "*"
    - selector: rowlock.v1.StepService.WriteStream
      post: /v1/streams:write
      body: "*"
    - selector: rowlock.v1.StepService.ReadStream
      get: /v1/tasks/{task_id}/stream

    # Operations on many tasks
    - selector: rowlock.v1.OperationService.StartOperation
      post: /v1/operations
      body: "*"
    - selector: rowlock.v1.OperationService.ListOperations
      get: /v1/operations
    - selector: rowlock.v1.OperationService.CountOperation
      post: /v1/operations:count
      body: "*"
    - selector: rowlock.v1.OperationService.GetOperation
      get: /v1/operations/{id}
    - selector: rowlock.v1.OperationService.AbortOperation
      post: /v1/operations/{id}:abort
      body: "*"
    - selector: rowlock.v1.OperationService.ListDeadLetterGroups
      get: /v1/dead-letter-groups

    # Cluster
    - selector: rowlock.v1.ClusterService.GetStatus
      get: /v1/status
    - selector: rowlock.v1.ClusterService.ListMembers
      get: /v1/members
    - selector: rowlock.v1.ClusterService.GetBackupHealth
      get: /v1/backup-health
    - selector: rowlock.v1.ClusterService.RemoveMember
      delete: /v1/members/{id}
      additional_bindings:
        - post: /v1/members/{id}:remove
          body: "*"
    - selector: rowlock.v1.ClusterService.PromoteMember
      post: /v1/members/{id}:promote
    - selector: rowlock.v1.ClusterService.DemoteMember
      post: /v1/members/{id}:demote
    - selector: rowlock.v1.ClusterService.TransferLeadership
      post: /v1/leader:transfer
      body: "*"
    - selector: rowlock.v1.ClusterService.RewindTime
      post: /v1/cluster:rewind-time
      body: "*"
    - selector: rowlock.v1.ClusterService.ResumeCluster
      post: /v1/cluster:resume
      body: "*"

    # Access
    - selector: rowlock.v1.AccessService.WhoAmI
      get: /v1/whoami
    - selector: rowlock.v1.AccessService.ListTokens
      get: /v1/tokens
    - selector: rowlock.v1.AccessService.CreateToken
      post: /v1/tokens
      body: "*"
    - selector: rowlock.v1.AccessService.RotateToken
      post: /v1/tokens/{name}:rotate
      body: "*"
    - selector: rowlock.v1.AccessService.SetGrants
      put: /v1/tokens/{name}/grants
      body: "*"
      additional_bindings:
        - post: /v1/tokens/{name}/grants
          body: "*"
    - selector: rowlock.v1.AccessService.ListAudit
      get: /v1/audit
    - selector: rowlock.v1.AccessService.RevokeToken
      delete: /v1/tokens/{name}
      additional_bindings:
        - post: /v1/tokens/{name}:revoke
          body: "*"

    # Quotas
    - selector: rowlock.v1.QuotaService.ListQuotas
      get: /v1/quotas
    - selector: rowlock.v1.QuotaService.GetQuota
      get: /v1/quotas/{pattern}
    - selector: rowlock.v1.QuotaService.SetQuota
      put: /v1/quotas/{pattern}
      body: "*"
    - selector: rowlock.v1.QuotaService.DeleteQuota
      delete: /v1/quotas/{pattern}

    # Alerts
    - selector: rowlock.v1.AlertService.ListAlerts
      get: /v1/alerts
    - selector: rowlock.v1.AlertService.PutAlert
      put: /v1/alerts/{name}
      body: "*"
    - selector: rowlock.v1.AlertService.DeleteAlert
      delete: /v1/alerts/{name}
    - selector: rowlock.v1.AlertService.TestAlert
      post: /v1/alerts/{name}:test
      body: "*"

    # Activity
    - selector: rowlock.v1.ActivityService.GetActivity
      get: /v1/activity

    # Output
    - selector: rowlock.v1.OutputService.GetOutput
      get: /v1/tasks/{id}/output
    - selector: rowlock.v1.OutputService.WriteOutput
      post: /v1/output
      body: "*"

    # Events. WatchService.Watch is GET /v1/events, as server-sent events: see rpc/internal/httpapi/events.go.
    - selector: rowlock.v1.WatchService.WaitTask
      get: /v1/tasks/{id}:wait
      additional_bindings:
        - post: /v1/tasks/{id}:wait
          body: "*"
        - get: /v1/tasks:wait
    - selector: rowlock.v1.WatchService.PollTasks
      post: /v1/tasks:poll
      body: "*"
