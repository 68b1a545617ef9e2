package bucket

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"testing/iotest"
	"time"

	"github.com/minio/minio-go/v7"

	"github.com/rowlock/rowlock/internal/base/bucket"
	"github.com/rowlock/rowlock/internal/test/process"
)

const minioSecret = "secret-of-the-test"

// minioServer is a real MinIO with the versioned bucket "backups".
type minioServer struct {
	t         *testing.T
	dir, addr string
	users     int
}

func startMinIO(t *testing.T) *minioServer {
	t.Helper()
	path, err := exec.LookPath("minio")
	if err != nil {
		t.Skip("needs MinIO: run 'make services-test'")
	}
	clearAWS(t)
	ports, err := process.Reserve(1)
	must(t, err)
	t.Cleanup(ports.Release)
	m := &minioServer{t: t, dir: t.TempDir(), addr: ports.Addrs[0]}
	server, err := process.Start(path, process.Options{
		Args: []string{"server", "--quiet", "--address", m.addr, filepath.Join(m.dir, "data")},
		Env:  []string{"MINIO_UPDATE=off", "MINIO_BROWSER=off", "MINIO_CALLHOME_ENABLE=off", "MINIO_ROOT_USER=root", "MINIO_ROOT_PASSWORD=" + minioSecret},
	})
	must(t, err)
	t.Cleanup(func() { must(t, server.Kill()) })
	for end := time.Now().Add(time.Minute); ; <-time.After(100 * time.Millisecond) {
		if err = m.mc("mb", "--with-versioning", "own/backups"); err == nil || time.Now().After(end) {
			break
		}
	}
	must(t, err)
	return m
}

func (m *minioServer) mc(args ...string) error {
	cmd := exec.CommandContext(m.t.Context(), "mc", append([]string{"--config-dir", filepath.Join(m.dir, "mc")}, args...)...)
	cmd.Env = append(os.Environ(), "MC_HOST_own=http://root:"+minioSecret+"@"+m.addr)
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("mc %q: %w: %s", args, err, out)
	}
	return nil
}

// as opens the destination as a user.
func (m *minioServer) as(user string) *s3 {
	m.t.Setenv("AWS_ACCESS_KEY_ID", user)
	m.t.Setenv("AWS_SECRET_ACCESS_KEY", minioSecret)
	b := openOnLoopback(m.t, "s3://backups/rowlock?insecure=true&endpoint="+url.QueryEscape(m.addr))
	b.part = 5 << 20             // the minimum
	_, _ = b.client().GetCreds() // The keys are read from the environment at their first use.
	return b
}

// with opens the destination as a new user with the given policy.
func (m *minioServer) with(policy string) *s3 {
	m.users++
	user, file := fmt.Sprint("user", m.users), filepath.Join(m.dir, "policy.json")
	must(m.t, os.WriteFile(file, []byte(policy), 0o600))
	must(m.t, m.mc("admin", "policy", "create", "own", user, file))
	must(m.t, m.mc("admin", "user", "add", "own", user, minioSecret))
	must(m.t, m.mc("admin", "policy", "attach", "own", user, "--user", user))
	return m.as(user)
}

// exercise makes every kind of request that a Bucket makes.
func exercise(ctx context.Context, b *s3) error {
	large := strings.Repeat("x", int(b.part)+1)
	_, err := b.Put(ctx, "broken", io.MultiReader(strings.NewReader(large), iotest.ErrReader(io.ErrClosedPipe)))
	if !errors.Is(err, io.ErrClosedPipe) || strings.Contains(err.Error(), "parts remain") {
		return fmt.Errorf("a failed upload: %w", err)
	}
	_, putLarge := b.Put(ctx, "large", strings.NewReader(large))
	_, putSmall := b.Put(ctx, "small", strings.NewReader("x"))
	_, list := b.List(ctx, "")
	_, locate := b.client().GetBucketLocation(ctx, b.bucket)
	o, read := b.Open(ctx, "small")
	if read == nil {
		_, read = o.ReadAt(make([]byte, 1), 0)
		o.Close()
	}
	return errors.Join(b.Probe(ctx), putLarge, putSmall, list, locate, read, b.Remove(ctx, "large"), bucket.Discard(ctx, b, "small"))
}

// TestMinIO checks the guide's policy, and that discarded objects take no space.
func TestMinIO(t *testing.T) {
	m := startMinIO(t)
	guide, err := os.ReadFile(filepath.Join("..", "..", "docs", "guides", "backup.md"))
	must(t, err)
	policy := regexp.MustCompile("(?s)```json\n(.*?)```").FindStringSubmatch(string(guide))[1]
	if err := exercise(t.Context(), m.with(policy)); err != nil {
		t.Errorf("with the guide's policy: %v", err)
	}
	for _, action := range regexp.MustCompile(`"s3:\w+"`).FindAllString(policy, -1) {
		if action == `"s3:GetBucketLocation"` { // The library ignores a denial, and assumes us-east-1 unless the response names the region.
			continue
		}
		deny := `{"Effect": "Deny", "Resource": ["arn:aws:s3:::backups", "arn:aws:s3:::backups/*"], "Action": [` + action + `]},`
		if exercise(t.Context(), m.with(strings.Replace(policy, `"Statement": [`, `"Statement": [`+deny, 1))) == nil {
			t.Errorf("the guide lists %s, but nothing fails without it", action)
		}
	}
	b := m.with(strings.Replace(policy, `"s3:DeleteObject"`, `"s3:DeleteObject", "s3:DeleteObjectVersion"`, 1))
	_, err = b.Put(t.Context(), "merged", strings.NewReader("x"))
	must(t, errors.Join(err, bucket.Discard(t.Context(), b, "merged")))
	for o := range m.as("root").client().ListObjects(t.Context(), "backups", minio.ListObjectsOptions{Prefix: "rowlock/merged", WithVersions: true}) {
		t.Errorf("got the version %+v of a discarded object, want none", o)
	}
}
