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
	// ReasonHeader has why a caller does what it does, as it wrote it.
	ReasonHeader = "rowlock-reason-bin"
	// FromHeader has the address that a forwarded call came from. Like IdentityHeader it is taken from members only.
	FromHeader = "rowlock-from"
)

// unrecorded are methods that operate or administer and change nothing, or are called all the time by programs of the cluster itself.
var unrecorded = map[string]bool{
	pb.ArchiveService_ReadLog_FullMethodName:         true,
	pb.ArchiveService_NoteArchived_FullMethodName:    true,
	pb.MaintenanceService_CheckMember_FullMethodName: true,
	pb.MaintenanceService_GetSecurity_FullMethodName: true,
	pb.AccessService_ListTokens_FullMethodName:       true,
	pb.AccessService_ListAudit_FullMethodName:        true,
	pb.AlertService_ListAlerts_FullMethodName:        true,
	pb.AlertService_TestAlert_FullMethodName:         true,
	pb.ClusterService_JoinCluster_FullMethodName:     true,
}

// cancels are recorded where somebody makes them who may change the tasks of others: programs cancel their own all the time.
var cancels = map[string]bool{
	pb.TaskService_CancelTasks_FullMethodName:        true,
	pb.WorkflowService_CancelWorkflow_FullMethodName: true,
}

// signs are recorded although they change nothing of others.
var signs = map[string]bool{pb.AccessService_SignIn_FullMethodName: true, pb.AccessService_SignOut_FullMethodName: true}

// auditOf begins the record of a call; nil: it isn't recorded.
func (g *Guard) auditOf(ctx context.Context, port Port, p *Principal, method string, m protoreflect.Message) *node.Audit {
	r := rules[method]
	changes := (r.action == Operate || r.action == Administer || signs[method]) && !unrecorded[method] && !strings.Contains(method, ".PeerService/")
	if !changes && (!cancels[method] || !g.On() || !p.Somewhere(Operate)) {
		return nil
	}
	if f := m.Descriptor().Fields().ByName("dry_run"); (f != nil && m.Get(f).Bool()) || !g.marked() {
		return nil
	}
	note := task.AuditNote{Who: p.Name, From: g.caller(ctx, port), Action: words(method[strings.LastIndexByte(method, '/')+1:])}
	note.Target = g.target(ctx, m)
	if f := m.Descriptor().Fields().ByName("action"); f != nil && f.Enum() != nil { // what an operation does to each task
		if v := f.Enum().Values().ByNumber(m.Get(f).Enum()); v != nil {
			note.Action += " " + string(v.Name())
		}
	}
	if note.Who == "" {
		note.Who = certified(ctx)
	}
	if reason := metadata.ValueFromIncomingContext(ctx, ReasonHeader); len(reason) > 0 {
		note.Reason = reason[0]
	}
	return &node.Audit{Note: note}
}

// marked reports whether all members know what belongs to access control in headers and in the log.
func (g *Guard) marked() bool { return g.featureLevel() >= task.LevelAudit }

func (g *Guard) featureLevel() (level uint32) {
	g.cfg.Node.Machine(func(m *task.Machine) { level = m.FeatureLevel() })
	return level
}

// words makes words of a method's name: purge queue.
func words(method string) string {
	var b strings.Builder
	for i, r := range method {
		if unicode.IsUpper(r) && i > 0 {
			b.WriteByte(' ')
		}
		b.WriteRune(unicode.ToLower(r))
	}
	return b.String()
}

// caller is the address that a call came from.
func (g *Guard) caller(ctx context.Context, port Port) string {
	p, ok := peer.FromContext(ctx)
	if !ok || p.Addr == nil {
		return ""
	}
	if port == Members && len(metadata.ValueFromIncomingContext(ctx, members.ForwardedHeader)) > 0 {
		if from := metadata.ValueFromIncomingContext(ctx, FromHeader); len(from) == 1 && g.marked() {
			return from[0]
		}
	}
	if p.Addr.Network() == "bufconn" { // the gateway's own connection: it adds who asked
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

// certified is the name in the caller's certificate.
func certified(ctx context.Context) string {
	p, ok := peer.FromContext(ctx)
	if !ok {
		return ""
	}
	return cert.ShownBy(p.AuthInfo).Client
}

// recordTimeout is how long a call waits for its record, where it isn't a part of what it did.
const recordTimeout = 5 * time.Second

// record records an action that went past the log, behind its end. Its caller has what it wanted all the same if that fails.
func (g *Guard) record(ctx context.Context, a *node.Audit, failure error) {
	if a == nil || a.Recorded() {
		return
	}
	a.Note.Outcome = "done"
	if failure != nil {
		s := fault.Status(failure)
		if s.Code() == codes.InvalidArgument || s.Code() == codes.NotFound || s.Code() == codes.PermissionDenied {
			return // nothing was tried
		}
		a.Note.Outcome = s.Message()
	}
	ctx, cancel := context.WithTimeout(node.Noted(context.WithoutCancel(ctx)), recordTimeout) // the record has no record
	defer cancel()
	if err := g.cfg.Record(ctx, a.Note); err != nil {
		g.cfg.Logger.Error("an action was not "+
			"recorded in the audit log", "who", a.Note.Who, "action", a.Note.Action, "target", a.Note.Target, "error", err)
	}
}
