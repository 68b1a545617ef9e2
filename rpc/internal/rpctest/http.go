package rpctest

import (
	"encoding/json"
	"io"
	"net/http"
	"slices"
	"strings"
)

// Request sends an HTTP request. The header is a list of names and values. The response's body
// stays open until the test ends.
func (m *Member) Request(method, path, body string, header ...string) *http.Response {
	m.T.Helper()
	req, err := http.NewRequestWithContext(m.Ctx(), method, "http://"+m.Server.HTTPAddr()+path, strings.NewReader(body))
	m.Check(err)
	for pair := range slices.Chunk(header, 2) {
		req.Header.Set(pair[0], pair[1])
	}
	resp, err := m.HTTP.Do(req)
	m.Check(err)
	m.T.Cleanup(func() { resp.Body.Close() })
	return resp
}

// Call sends an HTTP request with curl's default content type, and returns the status code and body.
func (m *Member) Call(method, path, body string) (int, string) {
	m.T.Helper()
	var header []string
	if body != "" {
		header = []string{"Content-Type", "application/x-www-form-urlencoded"}
	}
	resp := m.Request(method, path, body, header...)
	defer resp.Body.Close()
	b, err := io.ReadAll(resp.Body)
	m.Check(err)
	return resp.StatusCode, string(b)
}

// JSON sends an HTTP request that must succeed, and decodes the response.
func (m *Member) JSON(method, path, body string) map[string]any {
	m.T.Helper()
	code, text := m.Call(method, path, body)
	if code != http.StatusOK {
		m.T.Fatalf("%s %s: %d %s", method, path, code, text)
	}
	var out map[string]any
	if err := json.Unmarshal([]byte(text), &out); err != nil {
		m.T.Fatalf("%s %s: %v in %s", method, path, err, text)
	}
	return out
}

// ExpectCall sends an HTTP request, and checks that the response has each of the texts.
func (m *Member) ExpectCall(method, path, body string, want ...string) {
	m.T.Helper()
	_, got := m.Call(method, path, body)
	for _, text := range want {
		if !strings.Contains(got, text) {
			m.T.Errorf("%s %s %s: got %s, want it to contain %s", method, path, body, got, text)
		}
	}
}
