package serve

import (
	"cmp"
	"context"
	"log/slog"
	_ "net/http/pprof" // for --pprof; it adds global routes, so libraries must not import it

	"github.com/rowlock/rowlock/cert"
	"github.com/rowlock/rowlock/cmd/rowlock/cli"
	"github.com/rowlock/rowlock/internal/server"
	"github.com/rowlock/rowlock/raftfsm"
	"github.com/rowlock/rowlock/rpc"
	"github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/store"
)

// config converts the flags to a server configuration. It also reads the credential files and
// checks the backup destinations. embedded is the worker that runs inside the server, or nil.
func (s *serveFlags) config(
	ctx context.Context, p *cli.Program, member *memberFlags,
	embedded *embeddedWorker, logger *slog.Logger,
) (*server.Config, error) {
	if err := rpc.CheckAllowedHosts(s.httpHosts); err != nil {
		return nil, cli.Usagef("--http-allowed-hosts: %v", err)
	}
	if err := s.alerts.check(); err != nil {
		return nil, err
	}

	// The credentials directory comes first, because it provides the default paths of the TLS files
	// and the token.
	if err := s.findCredentials(logger); err != nil {
		return nil, err
	}
	security, err := s.secure.open()
	if err != nil {
		return nil, err
	}
	issuers, err := s.access.oidc.issuers()
	if err != nil {
		return nil, err
	}
	bootstrap, err := s.access.loadBootstrap(security)
	if err != nil {
		return nil, err
	}
	for _, issuer := range issuers {
		issuer.LogTo(logger)
	}

	logArchive, backups, err := s.destinations(ctx, p.Version, logger)
	if err != nil {
		return nil, err
	}

	return &server.Config{
		Node: s.nodeConfig(member, logArchive),
		API: rpc.Config{
			APIAddr:          s.apiAddr,
			HTTPAddr:         s.httpAddr,
			Pprof:            s.pprof,
			MetricQueues:     s.metrics,
			AllowedHosts:     s.httpHosts,
			Bootstrap:        bootstrap,
			Anonymous:        s.access.acceptAnonymous,
			Issuers:          issuers,
			AlertCredentials: s.alerts.Credentials,
			DashboardURL:     s.alerts.dashboardURL,
			AlertRefusal:     s.alerts.refusal,
			Surroundings: func() *rowlockv1.GetSecurityResponse {
				return s.securityReport(embedded)
			},
		},
		Membership: s.membershipConfig(member, security),
		Audit: server.AuditConfig{
			Path: s.access.auditFile,
			Size: int64(s.access.auditFileSize),
			Keep: s.access.auditFilesKept,
		},
		Memory:        s.memory.config(),
		Backups:       backups,
		NoSelfRepair:  !member.selfRepair,
		ShutdownDelay: member.shutdownDelay,
		AddProcessors: p.Getenv("GOMAXPROCS") == "",
		Version:       p.Version,
		Security:      security,
		Logger:        logger,
		Now:           p.Now,
		Reachable:     firstReachableFlag(s.listeners()) != "",
		Insecure:      s.access.insecure,
	}, nil
}

// nodeConfig returns the configuration of the member's Raft node and storage. archive configures
// the log archive.
func (s *serveFlags) nodeConfig(
	member *memberFlags, archive *raftfsm.ArchiveConfig,
) raftfsm.Config {
	raft := member.raftConfig()
	raft.ArchiveBytes = uint64(s.archive.Keep)
	return raftfsm.Config{
		DataDir:         s.dataDir,
		NodeID:          member.nodeID,
		RaftAddr:        s.raftAddr,
		AdvertiseHost:   member.advertiseHost,
		MaxVoters:       member.maxVoters,
		Raft:            raft,
		SessionTTL:      s.sessionTTL,
		MinFree:         uint64(s.minFree),
		Events:          s.eventBuffer(),
		Output:          s.output.config(),
		Vacuum:          s.vacuum.config(),
		ScrubEvery:      cmp.Or(s.scrubEvery, -1), // a negative interval is never
		LogKind:         store.LogKind(s.logStore),
		HoldTimers:      s.holdTimers,
		BackupRate:      s.backupRate.Config(),
		Archive:         archive,
		MaxFeatureLevel: member.maxFeatureLevel,
		TaskIDsFromOne:  member.taskIDsFromOne,
	}
}

// membershipConfig returns the settings with which the member joins and leaves its cluster.
func (s *serveFlags) membershipConfig(
	member *memberFlags, security *cert.Security,
) server.MembershipConfig {
	return server.MembershipConfig{
		Join:            member.join,
		BootstrapExpect: member.bootstrapExpect,
		LeaveOnStop:     member.leaveOnStop,
		StatefulSet:     member.statefulSet,
		Exposed:         s.access.checkExposure(s.listeners(), security),
		RaftReachable:   server.Reachable(s.raftAddr),
	}
}
