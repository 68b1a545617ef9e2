package embedded_test

import (
	"bufio"
	"context"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"runtime"
	"runtime/metrics"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	gateway "github.com/grpc-ecosystem/grpc-gateway/v2/runtime"
	"github.com/grpc-ecosystem/grpc-gateway/v2/utilities"
	"github.com/prometheus/client_golang/prometheus"
	"golang.org/x/sys/unix"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/rowlock/rowlock"
	"github.com/rowlock/rowlock/cert"
	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/internal/backup"
	"github.com/rowlock/rowlock/internal/test/eventually"
	"github.com/rowlock/rowlock/internal/test/process"
	"github.com/rowlock/rowlock/raftfsm/setaside"
	"github.com/rowlock/rowlock/rpc/access"
	"github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/store/archive"
	"github.com/rowlock/rowlock/store/bucket"
	"github.com/rowlock/rowlock/worker"
	"github.com/rowlock/rowlock/worker/steps"
)

type nap struct{}

func (nap) Kind() string { return "nap" }

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func check(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func wantError(t *testing.T, err error, text string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), text) {
		t.Errorf("got error %v, want %q", err, text)
	}
}

// delegated runs the test in a process of its own and returns true, unless this is that process.
func delegated(t *testing.T) bool {
	t.Helper()
	if os.Getenv("ROWLOCK_TEST_CHILD") != "" {
		return false
	}
	t.Parallel()
	options := process.Options{Args: []string{"-test.run=^" + t.Name() + "$", "-test.timeout=3m"}, Env: []string{"ROWLOCK_TEST_CHILD=1"}}
	if code, stdout, stderr, err := process.Run(t.Context(), must(os.Executable()), options); code != 0 || err != nil {
		t.Errorf("exit code %d, error %v\n%s%s", code, err, stdout, stderr)
	}
	return true
}

// descriptors returns the open file descriptors whose target contains text. It finds none without /proc.
func descriptors(text string) (found []int) {
	for _, path := range must(filepath.Glob("/proc/self/fd/*")) {
		if target, _ := os.Readlink(path); strings.Contains(target, text) {
			found = append(found, must(strconv.Atoi(filepath.Base(path))))
		}
	}
	return found
}

// unixSockets returns the number of Unix sockets that were created in dir. It finds none without /proc.
func unixSockets(dir string) int {
	table, _ := os.ReadFile("/proc/self/net/unix")
	return strings.Count(string(table), " "+dir+"/")
}

// globals returns the settings of the runtime and the number of global metrics.
func globals() [4]uint64 {
	s := []metrics.Sample{{Name: "/gc/gogc:percent"}, {Name: "/gc/gomemlimit:bytes"}, {Name: "/sched/gomaxprocs:threads"}}
	metrics.Read(s)
	return [4]uint64{s[0].Value.Uint64(), s[1].Value.Uint64(), s[2].Value.Uint64(), uint64(len(must(prometheus.DefaultGatherer.Gather())))}
}

// hostParser is a query parser that the embedding program has installed in grpc-gateway.
type hostParser struct{}

func (hostParser) Parse(proto.Message, url.Values, *utilities.DoubleArray) error {
	return errors.ErrUnsupported
}

func TestSchedulesStepsAndBackupsLeaveTheProcessUnchanged(t *testing.T) {
	if delegated(t) {
		return
	}
	ctx, dir, hostHeap := t.Context(), t.TempDir(), make([]byte, 80<<20)
	defer runtime.KeepAlive(hostHeap)
	gateway.NewServeMux(gateway.SetQueryParameterParser(hostParser{}))
	before, goroutines, sockets := globals(), runtime.NumGoroutine(), descriptors("socket:")
	config := rowlock.Config{Dir: dir + "/jobs", MemoryLimit: 64 << 20, BackupDir: dir + "/backups"}
	r := must(rowlock.Open(ctx, config))
	c := r.Client()
	must(c.Schedules().Put(ctx, "naps", "@every 1s", nap{}))
	w, woke := must(worker.New(c, worker.Config{})), make(chan string, 1000)
	working, stop := context.WithCancel(ctx)
	defer stop()
	worker.Handle(w, func(ctx context.Context, t *worker.Task[nap]) error {
		if err := steps.Sleep(ctx, "nap", time.Millisecond); err != nil {
			return err
		}
		woke <- t.ID
		stop()
		return t.SetResult("awake")
	})
	check(t, w.Run(working))
	eventually.True(t, "a backup is verified", func() bool {
		return slices.ContainsFunc(must(backup.List(ctx, must(bucket.Open(ctx, config.BackupDir)), "", archive.Keys{})), func(e backup.Entry) bool { return !e.Verified.IsZero() })
	})
	must(c.Enqueue(ctx, nap{})) // the host's heap exceeds MemoryLimit
	if after, open := globals(), descriptors("socket:"); after != before || len(open) != len(sockets)+unixSockets(dir) {
		t.Errorf("got the settings %v and sockets %v, want %v, %v and the Unix socket", after, open, before, sockets)
	}
	if err := gateway.PopulateQueryParameters(&emptypb.Empty{}, nil, nil); !errors.Is(err, errors.ErrUnsupported) {
		t.Errorf("got %v from grpc-gateway's query parser, want the error of the host's parser", err)
	}
	check(t, errors.Join(r.Close(), r.Close()))
	if open := descriptors(dir); len(open) > 0 {
		t.Errorf("files %v are still open", open)
	}
	r = must(rowlock.Open(ctx, config))
	if got := must(client.Result[string](ctx, r.Client(), <-woke)); got != "awake" {
		t.Errorf("got the result %q after a restart, want awake", got)
	}
	check(t, r.Close())
	eventually.True(t, "all goroutines have ended", func() bool { return runtime.NumGoroutine() <= goroutines })
}

// TestOnlyLibrariesAddGlobalRoutes lists the routes that the package comment names. Prometheus imports expvar, and gRPC x/net/trace.
func TestOnlyLibrariesAddGlobalRoutes(t *testing.T) {
	rowlock.OpenTest(t)
	for path, want := range map[string]bool{"/debug/vars": true, "/debug/requests": true, "/debug/events": true, "/debug/pprof/": false, "/metrics": false} {
		if _, pattern := http.DefaultServeMux.Handler(httptest.NewRequest("GET", path, nil)); (pattern != "") != want {
			t.Errorf("%s: got the pattern %q, want one: %t", path, pattern, want)
		}
	}
}

func TestMemoryLimitBoundsTheBacklog(t *testing.T) {
	r := must(rowlock.Open(t.Context(), rowlock.Config{Dir: t.TempDir(), MemoryLimit: 64 << 20, Client: client.Config{RetryFor: -1}}))
	defer r.Close()
	response := httptest.NewRecorder()
	r.Dashboard("/").ServeHTTP(response, httptest.NewRequest("GET", "/metrics", nil))
	if got := regexp.MustCompile(`(?m)^rowlock_memory_budget_bytes .*`).FindAllString(response.Body.String(), -1); !strings.Contains(strings.Join(got, ""), " 1.4330538e+07") {
		t.Errorf("got %q, want a third of what the buffers leave of 64 MiB", got)
	}
}

func TestOpenWaitsForTheDirectoryUntilTheDeadline(t *testing.T) {
	config := rowlock.Config{Dir: t.TempDir()}
	first := must(rowlock.Open(t.Context(), config))
	short, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
	defer cancel()
	for _, ctx := range []context.Context{t.Context(), short} {
		if _, err := rowlock.Open(ctx, config); !errors.Is(err, rowlock.ErrLocked) {
			t.Fatalf("got %v, want ErrLocked", err)
		}
	}
	long, cancel := context.WithTimeout(t.Context(), time.Minute)
	time.AfterFunc(100*time.Millisecond, func() { first.Close() })
	second := must(rowlock.Open(long, config))
	cancel() // the server outlives the context
	must(second.Client().Enqueue(t.Context(), nap{}))
	check(t, second.Close())
}

// TestOpenLeavesTheProgramsFilesAlone also fails if a server creates a name that is missing from the list in store/dir.go.
func TestOpenLeavesTheProgramsFilesAlone(t *testing.T) {
	config := rowlock.Config{Dir: shortDir(t)}
	own := filepath.Join(config.Dir, "app.sqlite")
	check(t, os.WriteFile(own, []byte("rows"), 0o600))
	created := map[string]bool{}
	list := func() {
		for _, entry := range must(os.ReadDir(config.Dir)) {
			created[entry.Name()] = true
		}
	}
	for range 2 {
		r := must(rowlock.Open(t.Context(), config))
		must(r.Client().Enqueue(t.Context(), nap{}))
		list()
		check(t, r.Close())
		list()
	}
	if got := string(must(os.ReadFile(own))); got != "rows" || !created["incoming"] || !created["rowlock.sock"] {
		t.Fatalf("the program's file contains %q, and the directory %v", got, created)
	}
	delete(created, "app.sqlite")
	for name := range created {
		dir := t.TempDir()
		orders := filepath.Join(dir, name, "orders.csv")
		check(t, os.Mkdir(filepath.Dir(orders), 0o700))
		check(t, os.WriteFile(orders, []byte("a,b"), 0o600))
		r, err := rowlock.Open(t.Context(), rowlock.Config{Dir: dir})
		if err == nil {
			check(t, r.Close())
		}
		wantError(t, err, name)
		if entries := must(os.ReadDir(dir)); len(entries) != 1 || string(must(os.ReadFile(orders))) != "a,b" {
			t.Errorf("a server creates %s, but changed a directory that had this name: %v", name, entries)
		}
	}
}

func TestStorageFailureIsReturned(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("needs /proc")
	}
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	config := rowlock.Config{Dir: t.TempDir()}
	r := must(rowlock.Open(ctx, config))
	stored, readOnly := must(r.Client().Enqueue(ctx, nap{})), must(os.Open(os.DevNull))
	defer readOnly.Close()
	for _, fd := range descriptors(config.Dir + "/raft-log/") {
		check(t, unix.Dup2(int(readOnly.Fd()), fd))
	}
	if _, err := r.Client().Enqueue(ctx, nap{}); err == nil {
		t.Fatal("a task was acknowledged without being stored")
	}
	<-r.Done()
	wantError(t, r.Close(), "bad file descriptor")
	r = must(rowlock.Open(ctx, config))
	must(r.Client().Get(ctx, stored.ID))
	check(t, r.Close())
}

func TestStateMachinePanicIsReturned(t *testing.T) {
	if delegated(t) {
		return
	}
	setaside.InjectPanic("nap")
	r := must(rowlock.Open(t.Context(), rowlock.Config{Dir: t.TempDir()}))
	if _, err := r.Client().Enqueue(t.Context(), nap{}); err == nil {
		t.Fatal("got no error from Enqueue")
	}
	wantError(t, r.Close(), "injected fault")
}

func TestInvalidConfigurationsAreRefused(t *testing.T) {
	for want, config := range map[string]rowlock.Config{
		"set Config.Dir":               {},
		"at least 64 MiB":              {Dir: t.TempDir(), MemoryLimit: 512},
		"missing port":                 {Dir: t.TempDir(), APIAddr: "localhost"},
		":0 is not a loopback address": {Dir: t.TempDir(), APIAddr: ":0"},
		"set CredentialsDir":           {Dir: t.TempDir(), HTTPAddr: ":0"},
		"tls.crt":                      {Dir: t.TempDir(), CredentialsDir: t.TempDir()},
		"is not writable":              {Dir: t.TempDir(), BackupTo: must(bucket.Open(t.Context(), os.DevNull+"/backups"))},
		"BackupDir to a path":          {Dir: t.TempDir(), BackupDir: "s3://backups"},
		"InFlight":                     {Dir: t.TempDir(), Client: client.Config{InFlight: -1}},
	} {
		_, err := rowlock.Open(t.Context(), config)
		wantError(t, err, want)
	}
}

// credentialsDir writes a member's credentials, with only the hash of the token.
func credentialsDir(t *testing.T) (dir, token string) {
	t.Helper()
	authority, ca, err := cert.NewAuthority("test", time.Now(), time.Hour)
	check(t, err)
	pair := must(authority.Issue(cert.Request{Identity: cert.Identity{Member: true}, Hosts: []string{"127.0.0.1"}, Valid: time.Hour}, time.Now()))
	dir = t.TempDir()
	token, _ = access.NewToken()
	for name, content := range map[string][]byte{"ca.crt": ca.Cert, "tls.crt": pair.Cert, "tls.key": pair.Key, "token": []byte(access.HashOf(token).String())} {
		check(t, os.WriteFile(filepath.Join(dir, name), content, 0o600))
	}
	return dir, token
}

func TestPortAdmitsTokensButNoMembers(t *testing.T) {
	ctx, port := t.Context(), must(process.Reserve(1))
	defer port.Release()
	dir, token := credentialsDir(t)
	r := must(rowlock.Open(ctx, rowlock.Config{Dir: t.TempDir(), APIAddr: port.Addrs[0], CredentialsDir: dir}))
	defer r.Close()
	id := must(r.Client().Enqueue(ctx, nap{})).ID
	config := client.Config{Addrs: port.Addrs, TransportCredentials: must(cert.Open(cert.Config{CA: dir + "/ca.crt"})).Credentials()}
	anonymous := must(client.New(config))
	defer anonymous.Close()
	_, err := anonymous.Get(ctx, id)
	wantError(t, err, "requires a token")
	config.CallCredentials = client.Token(func() (string, error) { return token, nil }, false)
	admin := must(client.New(config))
	defer admin.Close()
	must(admin.Get(ctx, id))

	cluster := rowlockv1.NewClusterServiceClient(admin.Conn())
	status := must(cluster.GetStatus(ctx, &rowlockv1.GetStatusRequest{}))
	_, err = cluster.JoinCluster(ctx, &rowlockv1.JoinClusterRequest{
		ClusterId: status.GetClusterId(), FeatureLevel: status.GetFeatureLevel(), Member: &rowlockv1.Member{ServerId: "n2~1", Address: port.Addrs[0]},
	})
	wantError(t, err, "cannot have other members")
}

// flushOnly hides a response's deadlines, as much middleware does.
type flushOnly struct {
	http.ResponseWriter
	http.Flusher
}

func TestDashboardUnderAPrefix(t *testing.T) {
	secured, _ := credentialsDir(t)
	for _, credentials := range []string{"", secured} {
		r := must(rowlock.Open(t.Context(), rowlock.Config{Dir: t.TempDir(), CredentialsDir: credentials}))
		dashboard := r.Dashboard("/admin/jobs/")
		host := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			dashboard.ServeHTTP(flushOnly{w, w.(http.Flusher)}, r)
		}))
		t.Cleanup(host.Close)
		send := func(want int, method, path, body string, headers ...string) io.Reader {
			t.Helper()
			request := must(http.NewRequestWithContext(t.Context(), method, host.URL+"/admin/jobs"+path, strings.NewReader(body)))
			request.Host = "app.example.com"
			request.SetBasicAuth("admin", "the host's password")
			for header := range slices.Chunk(headers, 2) {
				request.Header.Set(header[0], header[1])
			}
			response := must(host.Client().Do(request))
			if response.StatusCode != want {
				t.Fatalf("%s %s %v: got %s, want %d", method, path, headers, response.Status, want)
			}
			return response.Body
		}
		script := regexp.MustCompile(`src="\.(/[^"]+)"`).FindSubmatch(must(io.ReadAll(send(200, "GET", "/", ""))))
		must(io.ReadAll(send(200, "GET", string(script[1]), "")))
		const task = `{"tasks": [{"queue": "mail"}]}`
		send(403, "POST", "/v1/tasks", task, "Sec-Fetch-Site", "cross-site")
		send(403, "POST", "/v1/tasks", task, "Sec-Fetch-Site", "same-site")
		send(403, "POST", "/v1/tasks", task, "Origin", "http://other.example.com")
		follow := func() *bufio.Scanner {
			return bufio.NewScanner(send(200, "POST", "/v1/live", `{"calls": [{"path": "queues"}]}`, "Sec-Fetch-Site", "same-origin"))
		}
		live, began := follow(), time.Now()
		send(200, "POST", "/v1/tasks", task, "Origin", "http://app.example.com")
		for !strings.Contains(live.Text(), `"mail"`) {
			if live.Scan() {
				continue
			}
			if live.Err() != nil || time.Since(began) > time.Minute {
				t.Fatalf("the stream ended without the new queue: %v", live.Err())
			}
			live = follow() // as the page does when a stream has reached its age limit
		}
		check(t, r.Close())
		eventually.True(t, "the stream has ended", func() bool { return !live.Scan() })
		send(503, "GET", "/v1/queues", "")
	}
}

func TestOpenTestClosesItsServer(t *testing.T) {
	var c *client.Client
	t.Run("test", func(t *testing.T) {
		c = rowlock.OpenTest(t).Client()
		must(c.Enqueue(t.Context(), client.Raw("needs-a-recent-level", make([]byte, 1<<20))))
	})
	if _, err := c.Enqueue(t.Context(), nap{}); !errors.Is(err, client.ErrClosed) {
		t.Errorf("got %v, want ErrClosed", err)
	}
}

// BenchmarkOpenTest measures the time until a new server has stored its first task.
func BenchmarkOpenTest(b *testing.B) {
	for b.Loop() {
		r := rowlock.OpenTest(b)
		must(r.Client().Enqueue(b.Context(), nap{}))
		b.StopTimer()
		check(b, r.Close())
		b.StartTimer()
	}
}
