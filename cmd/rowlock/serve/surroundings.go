package serve

import (
	"os"
	"path/filepath"
	"strings"

	"github.com/rowlock/rowlock/cmd/rowlock/doctor"
	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

// surroundings tells who reaches this server's ports, and who may read its secrets.
func (s *serveFlags) surroundings(inside *insideWorker) *rowlockv1.GetSecurityResponse {
	out := &rowlockv1.GetSecurityResponse{}
	for _, l := range s.listeners() {
		out.Listeners = append(out.Listeners, &rowlockv1.Listener{Port: strings.TrimSuffix(l.flag, "-addr"), Address: l.addr, Reachable: l.reachable()})
	}
	secrets := append([]string{s.dataDir, s.secure.files.Key, s.access.bootstrap}, s.archive.Secrets()...)
	secrets = append(secrets, s.backup.Secrets()...)
	if inside != nil {
		secrets = append(secrets, inside.keys)
	}
	exposed := doctor.Exposed
	if os.Getenv("KUBERNETES_SERVICE_HOST") != "" {
		exposed = doctor.ExposedInPod
	}
	told := map[string]bool{"": true}
	for _, path := range secrets {
		if full, err := filepath.Abs(path); err == nil && path != "" {
			path = full
		}
		if !told[path] {
			told[path] = true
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
