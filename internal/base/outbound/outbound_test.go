package outbound

import (
	"bytes"
	"context"
	"encoding/pem"
	"errors"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func send(t *testing.T, transport *Transport, url string, body io.Reader) (string, error) {
	t.Helper()
	request, err := http.NewRequestWithContext(t.Context(), http.MethodPost, url, body)
	if err != nil {
		t.Fatal(err)
	}
	response, err := transport.RoundTrip(request)
	if err != nil {
		return "", err
	}
	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	return string(text), err
}

// overPipe connects a transport to a scripted peer in memory, so that synctest controls the time.
func overPipe(config Config, peer func(net.Conn)) *Transport {
	config.Direct = true
	t := NewTransport(config)
	t.base.DialContext = func(context.Context, string, string) (net.Conn, error) {
		client, server := net.Pipe()
		go peer(server)
		return client, nil
	}
	return t
}

func TestStallsAreAbortedAndLogged(t *testing.T) {
	respond := func(text string) func(net.Conn) {
		return func(c net.Conn) {
			_, _ = c.Read(make([]byte, 4096))
			_, _ = io.WriteString(c, text)
		}
	}
	for name, c := range map[string]struct {
		body io.Reader
		peer func(net.Conn)
	}{
		"upload": {bytes.NewReader(make([]byte, 1<<20)), respond("")},
		"header": {nil, respond("HTTP/1.1 200 OK\r\n")},
		"body":   {nil, respond("HTTP/1.1 200 OK\r\nContent-Length: 9\r\n\r\nhalf")},
	} {
		synctest.Test(t, func(t *testing.T) {
			var log bytes.Buffer
			outage := &Outage{Logger: slog.New(slog.NewTextHandler(&log, nil)), Service: "store"}
			_, err := send(t, overPipe(Config{StallTimeout: time.Minute, Outage: outage}, c.peer), "http://localhost", c.body)
			if _, ok := errors.AsType[*StallError](err); !ok || !strings.Contains(log.String(), "no response for 1m0s") {
				t.Errorf("%s: %v, logged %q", name, err, &log)
			}
		})
	}
}

func TestSlowTransfersAreNotStalls(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const chunk, chunks = 32 << 10, 8
		transport := overPipe(Config{StallTimeout: time.Minute}, func(c net.Conn) {
			for range chunks {
				<-time.After(20 * time.Second)
				_, _ = io.CopyN(io.Discard, c, chunk)
			}
			go func() { _, _ = io.Copy(io.Discard, c) }()
			<-time.After(time.Second)
			_, _ = io.WriteString(c, "HTTP/1.1 200 OK\r\nContent-Length: 3\r\n\r\n")
			<-time.After(time.Hour) // the consumer is not reading yet
			for range 3 {
				<-time.After(50 * time.Second)
				_, _ = io.WriteString(c, "x")
			}
		})
		response, err := (&http.Client{Transport: transport}).Post("http://localhost", "", bytes.NewReader(make([]byte, chunk*chunks)))
		if err != nil {
			t.Fatal(err)
		}
		defer response.Body.Close()
		<-time.After(time.Hour)
		if text, err := io.ReadAll(response.Body); string(text) != "xxx" || err != nil {
			t.Errorf("%q, %v", text, err)
		}
	})
}

func TestProxyVariables(t *testing.T) {
	t.Setenv("HTTP_PROXY", "http://plain.test:1")
	t.Setenv("HTTPS_PROXY", "http://secure.test:1")
	t.Setenv("NO_PROXY", ".internal.test")
	for _, c := range []struct {
		url, want string
		direct    bool
	}{
		{"http://a.test", "plain.test:1", false},
		{"https://a.test", "secure.test:1", false},
		{"https://a.internal.test", "", false},
		{"https://a.test", "", true},
	} {
		proxy, err := NewTransport(Config{Direct: c.direct}).base.Proxy(httptest.NewRequest(http.MethodGet, c.url, nil))
		if err != nil || (proxy == nil) != (c.want == "") || proxy != nil && proxy.Host != c.want {
			t.Errorf("%+v: %v, %v", c, proxy, err)
		}
	}
}

// The check forbids loopback, so every connection that this test could make ends at its own server.
func TestCheckAddress(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { _, _ = io.WriteString(w, r.RequestURI) }))
	defer server.Close()
	forbidden := errors.New("forbidden")
	transport := NewTransport(Config{CheckAddress: func(netip.Addr) error { return forbidden }})
	if _, err := send(t, transport, server.URL, nil); !errors.Is(err, forbidden) {
		t.Errorf("direct: %v", err)
	}
	transport.proxy = func(*url.URL) (*url.URL, error) { return url.Parse(server.URL) }
	transport.lookup = func(_ context.Context, _, host string) ([]netip.Addr, error) {
		if host == "known.test" {
			return []netip.Addr{netip.MustParseAddr("127.0.0.1")}, nil
		}
		return nil, errors.New("no such host")
	}
	for _, host := range []string{"other.test", "known.test", "127.0.0.1", "2130706433", "0x7f.1"} {
		allowed := host == "other.test"
		if got, err := send(t, transport, "http://"+host+"/hook", nil); (err == nil) != allowed || allowed && got != "http://"+host+"/hook" {
			t.Errorf("%s through the proxy: %q, %v", host, got, err)
		}
	}
}

func TestCheckAddressAppliesBeforeDial(t *testing.T) {
	errRefused, errDialed := errors.New("refused"), errors.New("dialed")
	client := http.Client{Transport: NewTransport(Config{
		Dial: func(context.Context, string) (net.Conn, error) { return nil, errDialed },
		CheckAddress: func(to netip.Addr) error {
			if to == netip.MustParseAddr("127.0.0.2") {
				return errRefused
			}
			return nil
		},
	})}
	for url, want := range map[string]error{"http://127.0.0.2": errRefused, "http://127.0.0.3": errDialed} {
		if _, err := client.Get(url); !errors.Is(err, want) {
			t.Errorf("%s: got %v, want %v", url, err, want)
		}
	}
}

func TestCAFileIsReloaded(t *testing.T) {
	server := httptest.NewTLSServer(http.NotFoundHandler())
	defer server.Close()
	path := filepath.Join(t.TempDir(), "ca.pem")
	transport := NewTransport(Config{CA: path, KeepAlive: true})
	good := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw})
	for _, content := range [][]byte{nil, good, []byte("text"), good} {
		if err := os.WriteFile(path, content, 0o600); err != nil {
			t.Fatal(err)
		}
		if _, err := send(t, transport, server.URL, nil); (err == nil) != bytes.Equal(content, good) {
			t.Errorf("with %.10q: %v", content, err)
		}
	}
}

func TestOutageLogsSparingly(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log bytes.Buffer
		outage := Outage{Logger: slog.New(slog.NewTextHandler(&log, nil)), Service: "store", Grace: 5 * time.Second}
		for _, seconds := range []int{3, 150} {
			for range seconds {
				outage.Record(time.Now(), io.EOF)
				<-time.After(time.Second)
			}
			outage.Record(time.Now(), nil)
		}
		if strings.Count(log.String(), "failing") != 3 || strings.Count(log.String(), "recovered") != 1 {
			t.Errorf("logged:\n%s", &log)
		}
	})
}

func TestConnectRetriesOnlyNetworkErrors(t *testing.T) {
	refused, denied := &net.OpError{Op: "dial", Err: errors.New("refused")}, errors.New("wrong password")
	for _, results := range [][]error{{nil}, {denied}, {refused, io.EOF, nil}, {refused, refused, refused}} {
		synctest.Test(t, func(t *testing.T) {
			calls := 0
			_, err := Connect(t.Context(), "database", func() (int, error) {
				calls++
				return 0, results[calls-1]
			})
			if calls != len(results) || !errors.Is(err, results[calls-1]) {
				t.Errorf("%v: %v after %d calls", results, err, calls)
			}
		})
	}
}
