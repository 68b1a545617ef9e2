package backup

import (
	"context"
	"crypto/ed25519"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"slices"

	"github.com/rowlock/rowlock/raftfsm"
	"github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/store/archive"
	"github.com/rowlock/rowlock/store/logarchive"
	"github.com/rowlock/rowlock/task"
)

// Signer signs the archives that commands write, so that the signing key can stay on the servers. A caller must not be able to forge a
// backup, so Signer signs a manifest only if its digest is that of a state that a member sent, or of entries in the log.
type Signer struct {
	Node *raftfsm.Node
	Keys []ed25519.PrivateKey // at least one
}

// Receipt implements rpc.BackupSigner. Every member with the same keys accepts the receipt.
func (s *Signer) Receipt(h *rowlockv1.BackupHeader, v *rowlockv1.BackupVerdict, digest []byte) []byte {
	m := manifestOf(h)
	m.Agreed, m.Body.PlainSize, m.Body.PlainSHA256 = agreementOf(v), h.GetSize(), hex.EncodeToString(digest)
	return s.receipt(m)
}

// receipt covers what a full backup's manifest says about the state. The caller chooses the creation time and how the body is stored.
func (s *Signer) receipt(m archive.Manifest) []byte {
	mac := hmac.New(sha256.New, s.Keys[0].Seed())
	fmt.Fprintf(mac, "rowlock backup receipt %q %q ", m.NodeID, m.Version)
	fmt.Fprintln(mac, m.Name(), m.Term, m.StateTime.UTC(), m.FeatureLevel, m.Hash, m.LiveTasks, m.Queues, m.Rewound,
		m.Body.PlainSize, m.Body.PlainSHA256, m.Agreed, m.Epoch)
	return mac.Sum(nil)
}

// Sign implements rpc.BackupSigner.
func (s *Signer) Sign(ctx context.Context, req *rowlockv1.SignBackupRequest) ([]byte, error) {
	i := slices.IndexFunc(s.Keys, func(k ed25519.PrivateKey) bool { return ed25519.PublicKey(req.GetPublicKey()).Equal(k.Public()) })
	m, err := archive.SignedManifest(req.GetMessage())
	genuine := i >= 0 && err == nil && m.ClusterID == s.Node.Status().ClusterID
	if genuine && m.Kind == archive.Full {
		genuine = hmac.Equal(req.GetReceipt(), s.receipt(m))
	} else if genuine {
		if genuine, err = s.inLog(ctx, m); err != nil {
			return nil, err
		}
	}
	if !genuine {
		return nil, nil
	}
	return ed25519.Sign(s.Keys[i], req.GetMessage()), nil
}

// inLog reports whether the current timeline's log has the entries that m describes.
func (s *Signer) inLog(ctx context.Context, m archive.Manifest) (bool, error) {
	// The caller read the entries from the leader, and a follower may not have them yet.
	if err := s.Node.Read(ctx, false, func(*raftfsm.View) error { return nil }); err != nil {
		return false, err
	}
	same, err := logarchive.Log(func(_ context.Context, end logarchive.Link, bytes int, take func(logarchive.Entry) error) error {
		_, err := s.Node.ReadLog(end.Index, bytes, take)
		return err
	}).Has(ctx, m)
	s.Node.Machine(func(x *task.Machine) { same = same && m.Timeline == raftfsm.TimelineName(x) })
	return same && err == nil, nil
}
