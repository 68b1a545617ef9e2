package members

import (
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"

	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
)

// This file determines which methods a Forwarder (forward.go) sends to the leader. They are taken
// from the protobuf descriptors, so a new method in a listed file is forwarded by default.

// method holds the request and response types of a gRPC method. The Forwarder has no generated
// client, so it uses them to create the messages that it receives.
type method struct{ input, output protoreflect.MessageType }

// leaderMethods returns the methods that need the leader, by full name.
func leaderMethods() (map[string]method, error) {
	files := []protoreflect.FileDescriptor{
		pb.File_rpc_rowlockv1_task_proto,
		pb.File_rpc_rowlockv1_queue_proto,
		pb.File_rpc_rowlockv1_worker_proto,
		pb.File_rpc_rowlockv1_cluster_proto,
		pb.File_rpc_rowlockv1_schedule_proto,
		pb.File_rpc_rowlockv1_operation_proto,
		pb.File_rpc_rowlockv1_watch_proto,
		pb.File_rpc_rowlockv1_workflow_proto,
		pb.File_rpc_rowlockv1_batch_proto,
		pb.File_rpc_rowlockv1_step_proto,
		pb.File_rpc_rowlockv1_archive_proto,
		pb.File_rpc_rowlockv1_restore_proto,
		pb.File_rpc_rowlockv1_access_proto,
		pb.File_rpc_rowlockv1_output_proto,
		pb.File_rpc_rowlockv1_alert_proto,
		pb.File_rpc_rowlockv1_quota_proto,
	}

	methods := map[string]method{}
	for _, file := range files {
		for i := range file.Services().Len() {
			service := file.Services().Get(i)
			if string(service.FullName()) == pb.PeerService_ServiceDesc.ServiceName {
				continue // its requests are meant for a particular member
			}
			if err := addMethods(methods, service); err != nil {
				return nil, err
			}
		}
	}

	// Each member serves these itself.
	delete(methods, pb.ClusterService_GetStatus_FullMethodName)
	delete(methods, pb.WatchService_Watch_FullMethodName)
	delete(methods, pb.OutputService_WriteOutput_FullMethodName)
	return methods, nil
}

// addMethods adds all methods of a service.
func addMethods(methods map[string]method, service protoreflect.ServiceDescriptor) error {
	for i := range service.Methods().Len() {
		descriptor := service.Methods().Get(i)
		input, err := protoregistry.GlobalTypes.FindMessageByName(descriptor.Input().FullName())
		if err != nil {
			return err
		}
		output, err := protoregistry.GlobalTypes.FindMessageByName(descriptor.Output().FullName())
		if err != nil {
			return err
		}

		name := "/" + string(service.FullName()) + "/" + string(descriptor.Name())
		methods[name] = method{input: input, output: output}
	}
	return nil
}
