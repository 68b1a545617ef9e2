package rpc

import (
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/rowlock/rowlock/rpc/internal/rpctest"
	"github.com/rowlock/rowlock/rpc/members"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/task"
)

func (m *member) backups() pb.BackupServiceClient { return pb.NewBackupServiceClient(m.Conn) }

// saved holds the contents of a backup stream.
type saved struct {
	header  *pb.BackupHeader
	path    string
	verdict *pb.BackupVerdict
}

// save takes a backup.
func (m *member) save() saved {
	m.T.Helper()
	stream, err := m.backups().SaveBackup(m.Ctx(), &pb.SaveBackupRequest{})
	m.Check(err)
	out := saved{path: filepath.Join(m.T.TempDir(), "image")}
	f, err := os.Create(out.path)
	m.Check(err)
	defer f.Close()
	for {
		response, err := stream.Recv()
		switch {
		case errors.Is(err, io.EOF):
			return out
		case err != nil:
			m.T.Fatal(err)
		case response.GetHeader() != nil:
			out.header = response.GetHeader()
		case response.GetVerdict() != nil:
			out.verdict = response.GetVerdict()
		default:
			m.Must(f.Write(response.GetData()))
		}
	}
}

// TestSaveBackup takes a backup from each of two members. Each sends its own state, and both agree on its hash.
func TestSaveBackup(t *testing.T) {
	rpctest.Simulate(t, func(t *testing.T) {
		group := startGroup(t, 2)
		for range 3 {
			group[0].Enqueue(&pb.NewTask{Queue: "mail"})
		}
		for i, m := range group {
			m.Until("all tasks are here", func() bool {
				var live uint64
				m.Node.Inspect(func(x task.View) { live = x.LiveTasks() })
				return live == 3
			})
			got := m.save()
			h := got.header
			if h.GetNodeId() != fmt.Sprintf("n%d", i+1) || h.GetLiveTasks() != 3 || h.GetQueues() != 1 || h.GetVersion() != "test" || h.GetClusterId() == "" {
				t.Errorf("header %v", h)
			}
			if info, err := os.Stat(got.path); err != nil || info.Size() != h.GetSize() {
				t.Errorf("%d bytes were announced: %v, %v", h.GetSize(), info, err)
			}
			if v := got.verdict; !v.GetAgreed() || v.GetIndex() < h.GetIndex() {
				t.Errorf("verdict %v on %d", v, h.GetIndex())
			}
		}
	})
}

// TestConcurrentBackupsAreLimited checks the limit on a member's concurrent backups, and that a disconnected client frees its slot and
// leaves no file.
func TestConcurrentBackupsAreLimited(t *testing.T) {
	rpctest.Simulate(t, func(t *testing.T) {
		var dir string
		m := start(t, func(c *rpctest.Config) { dir = c.Node.DataDir })
		payload := make([]byte, 0, 200<<10) // incompressible; together they exceed the flow control window
		for i := 0; len(payload) < 200<<10; i++ {
			payload = fmt.Appendf(payload, "%08x", crc32.ChecksumIEEE([]byte{byte(i), byte(i >> 8)}))
		}
		for range 60 {
			m.Enqueue(&pb.NewTask{Queue: "mail", Payload: payload})
		}
		ctx, cancel := context.WithCancel(m.Ctx())
		defer cancel()
		for range maxBackups {
			stream, err := m.backups().SaveBackup(ctx, &pb.SaveBackupRequest{})
			m.Check(err)
			if first, err := stream.Recv(); err != nil || first.GetHeader().GetSize() < 2*members.Window {
				t.Fatalf("got %v, error %v", first, err)
			}
		}
		refused := func() error {
			ctx, cancel := context.WithCancel(m.Ctx())
			defer cancel()
			stream, err := m.backups().SaveBackup(ctx, &pb.SaveBackupRequest{})
			if err == nil {
				_, err = stream.Recv()
			}
			return err
		}
		if err := refused(); status.Code(err) != codes.ResourceExhausted || !strings.Contains(err.Error(), "another member") {
			t.Errorf("one too many: %v", err)
		}
		cancel()
		m.Until("the places are free again", func() bool { return len(m.server.backups.slots) == 0 })
		if got := m.save(); !got.verdict.GetAgreed() {
			t.Errorf("verdict %v", got.verdict)
		}
		m.Until("no temporary files remain", func() bool {
			left, err := os.ReadDir(filepath.Join(dir, "incoming"))
			m.Check(err)
			return len(left) == 0
		})
	})
}
