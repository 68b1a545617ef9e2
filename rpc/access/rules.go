package access

import (
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/reflection/grpc_reflection_v1"
	"google.golang.org/grpc/reflection/grpc_reflection_v1alpha"

	"github.com/rowlock/rowlock/rpc/externalscaler"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
)

// This file lists the access that each gRPC method requires.
//
// A caller has roles on queues, and each role allows a set of actions, such as Observe or Operate
// (role.go). A method's rule names the action that the caller needs, and a scope that says on
// which queues. The rule is enforced in two steps:
//
//  1. Before the handler runs, Guard.admit checks what it can without looking at the request:
//     usually that the caller has the action on at least one queue, or on all queues.
//  2. For the scopes named, served and listed, the queues depend on the request. The handler
//     checks them against a permit.Permit, which holds the caller's rights.
//
// The table of methods in docs/security.md is generated from these rules. Run make generate after
// changing one.

// scope specifies the queues on which a caller must have a method's action.
type scope uint8

const (
	// refused is the zero value, so that a method without a rule is denied.
	refused scope = iota

	// named requires the action on the queues of the resources that the handler reads or
	// changes. See package permit.
	named

	// served is like named, but the worker role on those queues is also sufficient, so that a
	// worker can read its own session without a second role.
	served

	// listed requires the action on at least one queue. It is for lists and searches, whose
	// handlers restrict the response to the caller's queues.
	listed

	// somewhere requires the action on at least one queue. It is for methods that involve no
	// particular queue, so the handler has nothing more to check.
	somewhere

	// everywhere requires the action on all queues.
	everywhere

	// membership is for methods that concern the cluster or the caller instead of queues. With
	// the action Administer, the caller must be an admin or another member of the cluster. With
	// any other action, being authenticated is sufficient.
	membership

	// tokenInRequest leaves it to the handler to authenticate a token in the request message.
	// See Guard.Holder.
	tokenInRequest

	// public requires no token.
	public
)

// rule is the access that a method requires.
type rule struct {
	action Action // what the caller must be allowed to do
	scope  scope  // on which queues
}

// open reports whether a request is admitted without a token in its headers.
func (r rule) open() bool { return r.scope == public || r.scope == tokenInRequest }

// rules has the rule of every method that can be called. For example, {Operate, named} admits a
// caller who may operate each queue that the request involves.
//
// Invariant: a method that is missing here is denied, so a forgotten rule cannot expose a new
// method.
var rules = map[string]rule{
	pb.TaskService_OpenProducer_FullMethodName:   {Enqueue, somewhere},
	pb.TaskService_Enqueue_FullMethodName:        {Enqueue, named},
	pb.TaskService_GetTask_FullMethodName:        {Observe, named},
	pb.TaskService_ListTasks_FullMethodName:      {Observe, listed},
	pb.TaskService_SearchTasks_FullMethodName:    {Observe, listed},
	pb.TaskService_ExplainTask_FullMethodName:    {Observe, named},
	pb.TaskService_CancelTasks_FullMethodName:    {Produce, named},
	pb.TaskService_RescheduleTask_FullMethodName: {Produce, named},
	pb.TaskService_RetryTasks_FullMethodName:     {Operate, named},
	pb.TaskService_CorrectTasks_FullMethodName:   {Operate, named},
	pb.TaskService_EditTasks_FullMethodName:      {Operate, named},
	pb.TaskService_MoveTasks_FullMethodName:      {Operate, named},
	pb.TaskService_DeleteTasks_FullMethodName:    {Operate, named},
	pb.TaskService_ResetTasks_FullMethodName:     {Operate, named},

	// An import chooses its own task IDs, workflows and fencing tokens. All queues share these
	// numbers, so access to some queues is not sufficient.
	pb.TaskService_ImportTasks_FullMethodName: {Operate, everywhere},

	pb.WorkflowService_EnqueueGraph_FullMethodName:   {Produce, named},
	pb.WorkflowService_GetWorkflow_FullMethodName:    {Observe, named},
	pb.WorkflowService_ListWorkflows_FullMethodName:  {Observe, listed},
	pb.WorkflowService_CancelWorkflow_FullMethodName: {Produce, named},

	pb.BatchService_CreateBatch_FullMethodName: {Produce, named},
	pb.BatchService_GetBatch_FullMethodName:    {Observe, named},
	pb.BatchService_ListBatches_FullMethodName: {Observe, listed},
	pb.BatchService_CloseBatch_FullMethodName:  {Produce, named},
	pb.BatchService_CancelBatch_FullMethodName: {Operate, named},

	pb.QueueService_ListQueues_FullMethodName:  {Observe, listed},
	pb.QueueService_GetQueue_FullMethodName:    {Observe, named},
	pb.QueueService_SetQueue_FullMethodName:    {Operate, named},
	pb.QueueService_PauseQueue_FullMethodName:  {Operate, named},
	pb.QueueService_ResumeQueue_FullMethodName: {Operate, named},
	pb.QueueService_DrainQueue_FullMethodName:  {Operate, named},
	pb.QueueService_PurgeQueue_FullMethodName:  {Operate, named},
	pb.QueueService_DeleteQueue_FullMethodName: {Operate, named},

	pb.QueueService_HoldTasks_FullMethodName:    {Operate, named},
	pb.QueueService_LiftHold_FullMethodName:     {Operate, named},
	pb.QueueService_SetKeyLimits_FullMethodName: {Operate, named},
	pb.QueueService_ListKeys_FullMethodName:     {Observe, named},

	pb.QuotaService_SetQuota_FullMethodName:    {Administer, everywhere},
	pb.QuotaService_GetQuota_FullMethodName:    {Observe, listed},
	pb.QuotaService_ListQuotas_FullMethodName:  {Observe, listed},
	pb.QuotaService_DeleteQuota_FullMethodName: {Administer, everywhere},

	pb.ScheduleService_PutSchedule_FullMethodName:         {Operate, named},
	pb.ScheduleService_GetSchedule_FullMethodName:         {Observe, named},
	pb.ScheduleService_ListSchedules_FullMethodName:       {Observe, listed},
	pb.ScheduleService_PauseSchedule_FullMethodName:       {Operate, named},
	pb.ScheduleService_AcknowledgeSchedule_FullMethodName: {Operate, named},
	pb.ScheduleService_ResumeSchedule_FullMethodName:      {Operate, named},
	pb.ScheduleService_TriggerSchedule_FullMethodName:     {Operate, named},
	pb.ScheduleService_BackfillSchedule_FullMethodName:    {Operate, named},
	pb.ScheduleService_ListScheduleHistory_FullMethodName: {Observe, named},
	pb.ScheduleService_DeleteSchedule_FullMethodName:      {Operate, named},

	pb.OperationService_StartOperation_FullMethodName:       {Operate, named},
	pb.OperationService_CountOperation_FullMethodName:       {Observe, listed},
	pb.OperationService_GetOperation_FullMethodName:         {Observe, named},
	pb.OperationService_ListOperations_FullMethodName:       {Observe, listed},
	pb.OperationService_AbortOperation_FullMethodName:       {Operate, named},
	pb.OperationService_ListDeadLetterGroups_FullMethodName: {Observe, listed},

	pb.WatchService_Watch_FullMethodName:     {Observe, listed},
	pb.WatchService_WaitTask_FullMethodName:  {Observe, named},
	pb.WatchService_PollTasks_FullMethodName: {Observe, listed},

	pb.WorkerService_Work_FullMethodName:         {Work, named},
	pb.WorkerService_OpenSession_FullMethodName:  {Work, named},
	pb.WorkerService_CloseSession_FullMethodName: {Work, named},
	pb.WorkerService_Exchange_FullMethodName:     {Work, named},
	pb.WorkerService_Lease_FullMethodName:        {Work, named},
	pb.WorkerService_Heartbeat_FullMethodName:    {Work, named},
	pb.WorkerService_Complete_FullMethodName:     {Work, named},
	pb.WorkerService_Fail_FullMethodName:         {Work, named},
	pb.WorkerService_Snooze_FullMethodName:       {Work, named},
	pb.WorkerService_Release_FullMethodName:      {Work, named},
	pb.WorkerService_ListWorkers_FullMethodName:  {Observe, listed},
	pb.WorkerService_GetWorker_FullMethodName:    {Observe, served}, // workers call it for --until-empty
	pb.WorkerService_DrainWorker_FullMethodName:  {Operate, named},
	pb.WorkerService_EvictWorker_FullMethodName:  {Operate, named},

	pb.StepService_WriteJournal_FullMethodName:  {Work, named},
	pb.StepService_ReadJournal_FullMethodName:   {Work, named},
	pb.StepService_Suspend_FullMethodName:       {Work, named},
	pb.StepService_SignalTask_FullMethodName:    {Produce, named},
	pb.StepService_ListSteps_FullMethodName:     {Observe, named},
	pb.StepService_RetryFromStep_FullMethodName: {Operate, named},
	pb.StepService_CompleteStep_FullMethodName:  {Operate, named},
	pb.StepService_WriteStream_FullMethodName:   {Work, named},
	pb.StepService_ReadStream_FullMethodName:    {Read, named},

	pb.ClusterService_GetStatus_FullMethodName:          {Observe, membership},
	pb.ClusterService_ListMembers_FullMethodName:        {Observe, somewhere},
	pb.ClusterService_GetBackupHealth_FullMethodName:    {Observe, somewhere},
	pb.ClusterService_JoinCluster_FullMethodName:        {Administer, membership},
	pb.ClusterService_RemoveMember_FullMethodName:       {Administer, everywhere},
	pb.ClusterService_PromoteMember_FullMethodName:      {Administer, everywhere},
	pb.ClusterService_DemoteMember_FullMethodName:       {Administer, everywhere},
	pb.ClusterService_TransferLeadership_FullMethodName: {Administer, everywhere},
	pb.ClusterService_RewindTime_FullMethodName:         {Administer, everywhere},
	pb.ClusterService_ResumeCluster_FullMethodName:      {Administer, everywhere},

	pb.ActivityService_GetActivity_FullMethodName: {Observe, listed},

	pb.OutputService_WriteOutput_FullMethodName: {Work, named},
	pb.OutputService_GetOutput_FullMethodName:   {Read, named},

	pb.AccessService_WhoAmI_FullMethodName:      {Observe, membership},
	pb.AccessService_SignIn_FullMethodName:      {Observe, membership},
	pb.AccessService_SignOut_FullMethodName:     {Observe, membership},
	pb.AccessService_CreateToken_FullMethodName: {Administer, everywhere},
	pb.AccessService_ListTokens_FullMethodName:  {Administer, everywhere},
	pb.AccessService_RotateToken_FullMethodName: {Administer, everywhere},
	pb.AccessService_SetGrants_FullMethodName:   {Administer, everywhere},
	pb.AccessService_RevokeToken_FullMethodName: {Administer, everywhere},
	pb.AccessService_ListAudit_FullMethodName:   {Operate, listed},

	// Alerts need an admin, because they make the leader send requests to a URL that the caller
	// chooses.
	pb.AlertService_PutAlert_FullMethodName:    {Administer, everywhere},
	pb.AlertService_ListAlerts_FullMethodName:  {Administer, everywhere},
	pb.AlertService_DeleteAlert_FullMethodName: {Administer, everywhere},
	pb.AlertService_TestAlert_FullMethodName:   {Administer, everywhere},

	// Even the reads need an admin: a backup and the log contain all payloads, and GetSecurity
	// reveals weak settings.
	pb.BackupService_SaveBackup_FullMethodName:        {Administer, everywhere},
	pb.ArchiveService_ReadLog_FullMethodName:          {Administer, everywhere},
	pb.ArchiveService_NoteArchived_FullMethodName:     {Administer, everywhere},
	pb.RestoreService_RestoreCluster_FullMethodName:   {Administer, everywhere},
	pb.MaintenanceService_VacuumMember_FullMethodName: {Administer, everywhere},
	pb.MaintenanceService_CheckMember_FullMethodName:  {Administer, everywhere},
	pb.MaintenanceService_GetSecurity_FullMethodName:  {Administer, everywhere},

	// Requests between members, on the Raft port.
	pb.PeerService_Describe_FullMethodName:     {Administer, membership},
	pb.PeerService_SendImage_FullMethodName:    {Administer, membership},
	pb.PeerService_SetStandby_FullMethodName:   {Administer, membership},
	pb.PeerService_Judge_FullMethodName:        {Administer, membership},
	pb.PeerService_ReadIndex_FullMethodName:    {Administer, membership},
	pb.PeerService_FormCluster_FullMethodName:  {Administer, membership},
	pb.PeerService_RecordAction_FullMethodName: {Administer, membership},
	pb.PeerService_ReadOutput_FullMethodName:   {Administer, membership},
	pb.PeerService_ReadActivity_FullMethodName: {Administer, membership},

	pb.PeerService_ReadTokenUses_FullMethodName: {Administer, membership},

	// KEDA, the Kubernetes autoscaler, sends no authorization header, so its token is in the
	// request message.
	externalscaler.ExternalScaler_IsActive_FullMethodName:       {Observe, tokenInRequest},
	externalscaler.ExternalScaler_StreamIsActive_FullMethodName: {Observe, tokenInRequest},
	externalscaler.ExternalScaler_GetMetricSpec_FullMethodName:  {Observe, tokenInRequest},
	externalscaler.ExternalScaler_GetMetrics_FullMethodName:     {Observe, tokenInRequest},

	// Load balancers and tools call these methods without a token. They reveal only that the
	// server exists, and its API version.
	healthpb.Health_Check_FullMethodName:                                         {Observe, public},
	healthpb.Health_Watch_FullMethodName:                                         {Observe, public},
	healthpb.Health_List_FullMethodName:                                          {Observe, public},
	grpc_reflection_v1.ServerReflection_ServerReflectionInfo_FullMethodName:      {Observe, public},
	grpc_reflection_v1alpha.ServerReflection_ServerReflectionInfo_FullMethodName: {Observe, public},
}
