package main

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
)

// rowlockHTTP enqueues through the JSON API, over one HTTP/1.1 connection that it keeps alive.
type rowlockHTTP struct {
	client     http.Client
	url, queue string
}

func (s *rowlock) connectHTTP(_ context.Context, queue string) (producer, error) {
	return &rowlockHTTP{http.Client{Transport: &http.Transport{MaxConnsPerHost: 1}}, "http://" + s.httpAddr + "/v1/tasks", queue}, nil
}

func (p *rowlockHTTP) one(ctx context.Context, payload string) error {
	type task struct {
		Queue   string `json:"queue"`
		Kind    string `json:"kind"`
		Payload string `json:"payload_json"`
	}
	body, err := json.Marshal(struct {
		Tasks [1]task `json:"tasks"`
	}{[1]task{{p.queue, "bench", payload}}})
	if err != nil {
		return err
	}
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, p.url, bytes.NewReader(body))
	if err != nil {
		return err
	}
	request.Header.Set("Content-Type", "application/json")
	response, err := p.client.Do(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	if err == nil && response.StatusCode != http.StatusOK {
		return fmt.Errorf("%s: %s", response.Status, text)
	}
	return err
}

func (p *rowlockHTTP) many(context.Context, []string) error { return errNoBatches }
func (p *rowlockHTTP) close()                               { p.client.CloseIdleConnections() }
