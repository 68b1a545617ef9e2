package rpc

import (
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
)

// rewording applies Config.Reword. Nil changes nothing.
type rewording func(string) string

func (r rewording) status(s *status.Status) *status.Status {
	if r == nil {
		return s
	}
	p := s.Proto()
	p.Message = r(p.GetMessage())
	return status.FromProto(p)
}

// response rewords the failures that a successful response reports: those of its parts, of the
// member and of its backups.
func (r rewording) response(reply any) {
	if r == nil {
		return
	}
	switch m := reply.(type) {
	case *pb.GetStatusResponse:
		r.set(&m.Degraded)
		for _, problem := range m.GetProblems() {
			r.set(&problem.Message)
		}
	case *pb.GetBackupHealthResponse:
		r.set(&m.Reason)
		for _, health := range []*pb.BackupHealth{m.GetBackups(), m.GetArchive()} {
			if health != nil {
				r.set(&health.Reason)
			}
		}
	case proto.Message:
		r.results(m.ProtoReflect())
	}
}

// results rewords the errors in the list of results that a request with several parts returns.
func (r rewording) results(response protoreflect.Message) {
	field := response.Descriptor().Fields().ByName("results")
	if field == nil || !field.IsList() || field.Message() == nil {
		return
	}
	for i, list := 0, response.Get(field).List(); i < list.Len(); i++ {
		if result, ok := list.Get(i).Message().Interface().(interface{ GetError() *pb.Status }); ok && result.GetError() != nil {
			r.set(&result.GetError().Message)
		}
	}
}

// set writes only a text that changes, because responses may share a constant message.
func (r rewording) set(text *string) {
	if changed := r(*text); changed != *text {
		*text = changed
	}
}
