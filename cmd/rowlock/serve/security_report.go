package serve

import (
	"os"
	"path/filepath"
	"strings"

	"github.com/rowlock/rowlock/internal/doctor"
	"github.com/rowlock/rowlock/internal/server"
	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

// securityReport describes the server's listeners, the permissions of its secret files and the
// encryption of its backups, for 'rowlock doctor security'.
func (s *serveFlags) securityReport(embedded *embeddedWorker) *rowlockv1.GetSecurityResponse {
	out := &rowlockv1.GetSecurityResponse{}
	for _, l := range s.listeners() {
		out.Listeners = append(out.Listeners, &rowlockv1.Listener{Port: strings.TrimSuffix(l.flag, "-addr"), Address: l.addr, Reachable: server.Reachable(l.addr)})
	}
	secrets := append([]string{s.dataDir, s.secure.files.Key, s.access.tokenFile}, s.archive.Secrets()...)
	secrets = append(secrets, s.backup.Secrets()...)
	if embedded != nil {
		secrets = append(secrets, embedded.keys)
	}
	exposed := doctor.Exposed
	if os.Getenv("KUBERNETES_SERVICE_HOST") != "" {
		exposed = doctor.ExposedInPod
	}
	seen := map[string]bool{"": true}
	for _, path := range secrets {
		if full, err := filepath.Abs(path); err == nil && path != "" {
			path = full
		}
		if !seen[path] {
			seen[path] = true
			out.Files = append(out.Files, &rowlockv1.SecretFile{Path: path, Exposed: exposed(path)})
		}
	}
	if given, encrypted := s.backup.Encrypted(); given {
		out.Copies = append(out.Copies, &rowlockv1.StoredCopy{Kind: "backups", Encrypted: encrypted})
	}
	if given, encrypted := s.archive.Encrypted(); given {
		out.Copies = append(out.Copies, &rowlockv1.StoredCopy{Kind: "archive", Encrypted: encrypted})
	}
	return out
}
