package serve

import (
	"bytes"
	"log/slog"
	"testing"
)

func TestTracesURL(t *testing.T) {
	const base, exact = "OTEL_EXPORTER_OTLP_ENDPOINT", "OTEL_EXPORTER_OTLP_TRACES_ENDPOINT"
	type env = map[string]string
	for _, c := range []struct {
		flag string
		env  env
		want string
		warn bool
	}{
		{"", nil, "", false},
		{"", env{base: "http://a:4318/otlp/"}, "http://a:4318/otlp/v1/traces", false},
		{"", env{base: "http://a", exact: "https://b/spans"}, "https://b/spans", false},
		{"", env{exact: "https://b"}, "https://b/", false},
		{"http://c", env{exact: "https://b", "OTEL_SDK_DISABLED": "true"}, "http://c/v1/traces", false},
		{"", env{base: "http://a", "OTEL_SDK_DISABLED": "TRUE"}, "", false},
		{"", env{base: "http://a", "OTEL_TRACES_EXPORTER": "none"}, "", false},
		{"", env{base: "http://a:4317", "OTEL_EXPORTER_OTLP_PROTOCOL": "grpc"}, "", true},
		{"", env{base: "a:4318"}, "", true},
	} {
		var log bytes.Buffer
		got, err := tracesURL(c.flag, func(name string) string { return c.env[name] }, slog.New(slog.NewTextHandler(&log, nil)))
		if got != c.want || err != nil || (log.Len() > 0) != c.warn {
			t.Errorf("%+v: %q, %v, logged %q", c, got, err, &log)
		}
	}
}
