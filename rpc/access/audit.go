package access

import (
	"context"
	"net"
	"strings"
	"time"
	"unicode"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/rowlock/rowlock/cert"
	"github.com/rowlock/rowlock/rpc/fault"
	"github.com/rowlock/rowlock/rpc/members"
	"github.com/rowlock/rowlock/rpc/node"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/task"
)

const (
	// ReasonHeader carries the caller's free-text reason for a request, for the audit log.
	ReasonHeader = "rowlock-reason-bin"
	// FromHeader carries the client address of a forwarded request. Like IdentityHeader, it is
	// trusted only from members.
	FromHeader = "rowlock-from"
)

// unauditedMethods are operator and admin methods that are not audited, because they change nothing
// or the cluster's own programs call them routinely.
var unauditedMethods = map[string]bool{
	pb.ArchiveService_ReadLog_FullMethodName:         true,
	pb.ArchiveService_NoteArchived_FullMethodName:    true,
	pb.MaintenanceService_CheckMember_FullMethodName: true,
	pb.MaintenanceService_GetSecurity_FullMethodName: true,
	pb.AccessService_ListTokens_FullMethodName:       true,
	pb.AccessService_ListAudit_FullMethodName:        true,
	pb.AlertService_ListAlerts_FullMethodName:        true,
	pb.AlertService_TestAlert_FullMethodName:         true,
}

// cancelMethods are audited only for operators, who can cancel the tasks of others. Producers
// routinely cancel their own tasks.
var cancelMethods = map[string]bool{
	pb.TaskService_CancelTasks_FullMethodName:        true,
	pb.WorkflowService_CancelWorkflow_FullMethodName: true,
}

// signInMethods are audited although they affect only the caller.
var signInMethods = map[string]bool{pb.AccessService_SignIn_FullMethodName: true, pb.AccessService_SignOut_FullMethodName: true}

// auditOf returns the audit note for a request, or nil if the request is not audited.
func (g *Guard) auditOf(ctx context.Context, port Port, p *Principal, method string, m protoreflect.Message) *node.Audit {
	r := rules[method]
	changes := (r.action == Operate || r.action == Administer || signInMethods[method]) && !unauditedMethods[method] && !strings.Contains(method, ".PeerService/")
	if !changes && (!cancelMethods[method] || !g.On() || !p.Somewhere(Operate)) {
		return nil
	}
	if f := m.Descriptor().Fields().ByName("dry_run"); (f != nil && m.Get(f).Bool()) || !g.supportsAudit() {
		return nil
	}
	note := task.AuditNote{Who: p.Name, From: g.callerAddress(ctx, port), Action: methodWords(method[strings.LastIndexByte(method, '/')+1:])}
	t := &targets{seen: map[string]bool{}}
	t.collect(m)
	note.Target = g.target(ctx, t)
	if g.On() && g.supportsTeams() {
		note.Team = p.Team()
		note.Queues = g.auditQueues(ctx, p, r, t)
	}
	if f := m.Descriptor().Fields().ByName("action"); f != nil && f.Enum() != nil { // the action of a bulk operation
		if v := f.Enum().Values().ByNumber(m.Get(f).Enum()); v != nil {
			note.Action += " " + string(v.Name())
		}
	}
	if note.Who == "" {
		note.Who = certificateName(ctx)
	}
	if reason := metadata.ValueFromIncomingContext(ctx, ReasonHeader); len(reason) > 0 {
		note.Reason = reason[0]
	}
	if request, ok := m.Interface().(interface{ GetReason() string }); ok && request.GetReason() != "" {
		note.Reason = request.GetReason()
	}
	return &node.Audit{Note: note}
}

// completeTarget names the new leader in the note of a transfer that left the choice to the server.
// a may be nil.
func completeTarget(a *node.Audit, response any) {
	if transfer, ok := response.(*pb.TransferLeadershipResponse); ok && a != nil && a.Note.Target == "" {
		a.Note.Target = transfer.GetLeaderId()
	}
}

// supportsAudit reports whether all members understand the audit commands and the access control
// headers.
func (g *Guard) supportsAudit() bool { return g.featureLevel() >= task.LevelAudit }

func (g *Guard) supportsTeams() (ok bool) {
	g.cfg.Node.Machine(func(m *task.Machine) { ok = m.SupportsTeams() })
	return ok
}

func (g *Guard) featureLevel() (level uint32) {
	g.cfg.Node.Machine(func(m *task.Machine) { level = m.FeatureLevel() })
	return level
}

// methodWords converts a method name to lowercase words, such as "purge queue" for PurgeQueue.
func methodWords(method string) string {
	var b strings.Builder
	for i, r := range method {
		if unicode.IsUpper(r) && i > 0 {
			b.WriteByte(' ')
		}
		b.WriteRune(unicode.ToLower(r))
	}
	return b.String()
}

// callerAddress returns the host that a request came from.
func (g *Guard) callerAddress(ctx context.Context, port Port) string {
	p, ok := peer.FromContext(ctx)
	if !ok || p.Addr == nil {
		return ""
	}
	if port == Members && len(metadata.ValueFromIncomingContext(ctx, members.ForwardedHeader)) > 0 {
		if from := metadata.ValueFromIncomingContext(ctx, FromHeader); len(from) == 1 && g.supportsAudit() {
			return from[0]
		}
	}
	if p.Addr.Network() == "bufconn" { // the gateway's connection; it sets this header to the client's address
		if by := metadata.ValueFromIncomingContext(ctx, "x-forwarded-for"); len(by) > 0 {
			return strings.TrimSpace(by[0][strings.LastIndexByte(by[0], ',')+1:])
		}
	}
	host, _, err := net.SplitHostPort(p.Addr.String())
	if err != nil {
		return p.Addr.String()
	}
	return host
}

// certificateName returns the client name in the caller's certificate.
func certificateName(ctx context.Context) string {
	p, ok := peer.FromContext(ctx)
	if !ok {
		return ""
	}
	return cert.ShownBy(p.AuthInfo).Client
}

// recordTimeout is how long a request waits for an audit record that is proposed separately.
const recordTimeout = 5 * time.Second

// record writes the audit record of a finished request, unless the request's own commands carried
// it. A failure is logged and does not affect the response.
func (g *Guard) record(ctx context.Context, a *node.Audit, failure error) {
	if a == nil || a.Recorded() {
		return
	}
	a.Note.Outcome = "done"
	if failure != nil {
		s := fault.Status(failure)
		if s.Code() == codes.InvalidArgument || s.Code() == codes.NotFound || s.Code() == codes.PermissionDenied {
			return // the request was rejected before it attempted anything
		}
		if fault.Reason(s) == "not_leader" {
			return // the request is repeated at the leader, which records it
		}
		a.Note.Outcome = s.Message()
	}
	// The proposal must not get an audit record of its own.
	ctx, cancel := context.WithTimeout(node.Noted(context.WithoutCancel(ctx)), recordTimeout)
	defer cancel()
	if err := g.cfg.Record(ctx, a.Note); err != nil {
		g.cfg.Logger.Error("an action was not recorded in the audit log",
			"who", a.Note.Who, "action", a.Note.Action, "target", a.Note.Target, "error", err)
	}
}
