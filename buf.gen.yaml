version: v2
plugins:
  - local: protoc-gen-go
    out: .
    opt: [paths=source_relative]
  - local: protoc-gen-go-grpc
    out: .
    opt: [paths=source_relative]
  # A package of its own, gateway, so that whoever links rowlockv1, the SDK say, links no gateway code.
  - local: [go, run, ./rpc/gateway/internal/deprecate] # wraps protoc-gen-grpc-gateway
    out: rpc/gateway
    strategy: all
    exclude_types: [externalscaler.ExternalScaler]
    opt:
      - module=github.com/rowlock/rowlock/rpc/rowlockv1
      - Mrpc/rowlockv1/alert.proto=github.com/rowlock/rowlock/rpc/rowlockv1;gateway
      - Mrpc/rowlockv1/quota.proto=github.com/rowlock/rowlock/rpc/rowlockv1;gateway
      - Mrpc/rowlockv1/activity.proto=github.com/rowlock/rowlock/rpc/rowlockv1;gateway
      - Mrpc/rowlockv1/output.proto=github.com/rowlock/rowlock/rpc/rowlockv1;gateway
      - Mrpc/rowlockv1/health.proto=github.com/rowlock/rowlock/rpc/rowlockv1;gateway
      - Mrpc/rowlockv1/task.proto=github.com/rowlock/rowlock/rpc/rowlockv1;gateway
      - Mrpc/rowlockv1/queue.proto=github.com/rowlock/rowlock/rpc/rowlockv1;gateway
      - Mrpc/rowlockv1/schedule.proto=github.com/rowlock/rowlock/rpc/rowlockv1;gateway
      - Mrpc/rowlockv1/cluster.proto=github.com/rowlock/rowlock/rpc/rowlockv1;gateway
      - Mrpc/rowlockv1/batch.proto=github.com/rowlock/rowlock/rpc/rowlockv1;gateway
      - Mrpc/rowlockv1/archive.proto=github.com/rowlock/rowlock/rpc/rowlockv1;gateway
      - Mrpc/rowlockv1/worker.proto=github.com/rowlock/rowlock/rpc/rowlockv1;gateway
      - Mrpc/rowlockv1/operation.proto=github.com/rowlock/rowlock/rpc/rowlockv1;gateway
      - Mrpc/rowlockv1/watch.proto=github.com/rowlock/rowlock/rpc/rowlockv1;gateway
      - Mrpc/rowlockv1/workflow.proto=github.com/rowlock/rowlock/rpc/rowlockv1;gateway
      - Mrpc/rowlockv1/restore.proto=github.com/rowlock/rowlock/rpc/rowlockv1;gateway
      - Mrpc/rowlockv1/maintenance.proto=github.com/rowlock/rowlock/rpc/rowlockv1;gateway
      - Mrpc/rowlockv1/access.proto=github.com/rowlock/rowlock/rpc/rowlockv1;gateway
      - Mrpc/rowlockv1/backup.proto=github.com/rowlock/rowlock/rpc/rowlockv1;gateway
      - Mrpc/rowlockv1/journal.proto=github.com/rowlock/rowlock/rpc/rowlockv1;gateway
      - Mrpc/rowlockv1/step.proto=github.com/rowlock/rowlock/rpc/rowlockv1;gateway
      - standalone=true
      - omit_package_doc=true
      - grpc_api_configuration=rpc/gateway/routes.yaml
  # Embedded, and served as /openapi.json.
  - local: protoc-gen-openapiv2
    out: rpc/gateway
    strategy: all
    exclude_types: [externalscaler.ExternalScaler]
    opt:
      - grpc_api_configuration=rpc/gateway/routes.yaml
      - openapi_configuration=rpc/gateway/openapi.yaml
      - allow_merge=true
      - merge_file_name=rowlock
      - json_names_for_fields=false
      - openapi_naming_strategy=simple
      - disable_default_errors=true
      - preserve_rpc_order=true
