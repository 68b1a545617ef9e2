package serve

import (
	"cmp"
	"context"
	"log/slog"
	"net/url"
	"strings"
	"time"

	"go.opentelemetry.io/otel"
	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/exporters/otlp/otlptrace/otlptracehttp"
	"go.opentelemetry.io/otel/sdk/resource"
	sdk "go.opentelemetry.io/otel/sdk/trace"

	"github.com/rowlock/rowlock/cmd/rowlock/cli"
	"github.com/rowlock/rowlock/worker"
	"github.com/rowlock/rowlock/worker/tracing"
)

// flushTimeout limits how long an exiting worker tries to export its remaining spans.
const flushTimeout = 5 * time.Second

// tracesURL returns the URL that receives spans, or "" if tracing is off. The flag takes precedence
// over OpenTelemetry's variables.
func tracesURL(flag string, getenv func(string) string, logger *slog.Logger) (string, error) {
	if flag != "" {
		u, ok := httpURL(flag)
		if !ok {
			return "", cli.Usagef("--otlp-endpoint %q: want a URL such as http://collector:4318", flag)
		}
		return u.JoinPath("v1", "traces").String(), nil
	}
	env := func(name string) string { return strings.TrimSpace(getenv(name)) }
	exact := env("OTEL_EXPORTER_OTLP_TRACES_ENDPOINT")
	endpoint := cmp.Or(exact, env("OTEL_EXPORTER_OTLP_ENDPOINT"))
	exporters := strings.ToLower(cmp.Or(env("OTEL_TRACES_EXPORTER"), "otlp"))
	if endpoint == "" || strings.EqualFold(env("OTEL_SDK_DISABLED"), "true") || !strings.Contains(exporters, "otlp") {
		return "", nil
	}
	// A platform may set these variables for every process, so a value that cannot be used must not
	// stop the worker.
	u, ok := httpURL(endpoint)
	if !ok || strings.EqualFold(cmp.Or(env("OTEL_EXPORTER_OTLP_TRACES_PROTOCOL"), env("OTEL_EXPORTER_OTLP_PROTOCOL")), "grpc") {
		logger.Warn("tracing is off: the OTEL_EXPORTER_OTLP variables do not specify an OTLP/HTTP endpoint",
			"fix", "set --otlp-endpoint to a URL such as http://collector:4318")
		return "", nil
	}
	if exact != "" {
		u.Path = cmp.Or(u.Path, "/")
		return u.String(), nil
	}
	return u.JoinPath("v1", "traces").String(), nil
}

func httpURL(text string) (*url.URL, bool) {
	u, err := url.Parse(text)
	return u, err == nil && (u.Scheme == "http" || u.Scheme == "https") && u.Host != ""
}

// traced exports a span for each attempt until stop is called. Without an endpoint, it returns the
// handler unchanged. The exporter reads the other OTEL_EXPORTER_OTLP variables and the proxy
// variables, and has its own timeout and retries.
func traced(ctx context.Context, p *cli.Program, flag string, handler worker.HandlerFunc, logger *slog.Logger) (
	h worker.HandlerFunc, stop func(), err error,
) {
	endpoint, err := tracesURL(flag, p.Getenv, logger)
	if err != nil || endpoint == "" {
		return handler, func() {}, err
	}
	// The SDK reports other malformed variables to this handler, and then uses its defaults.
	otel.SetErrorHandler(otel.ErrorHandlerFunc(func(err error) { logger.Warn("cannot export traces", "error", err) }))
	exporter, err := otlptracehttp.New(ctx, otlptracehttp.WithEndpointURL(endpoint))
	if err != nil {
		logger.Warn("tracing is off: the OTEL_EXPORTER_OTLP variables are invalid", "error", err)
		return handler, func() {}, nil
	}
	res, err := resource.New(ctx,
		resource.WithAttributes(attribute.String("service.name", "rowlock-worker"), attribute.String("service.version", p.Version)),
		resource.WithHost(), resource.WithTelemetrySDK(), resource.WithFromEnv()) // The environment overrides the other attributes.
	if err != nil { // res has the other attributes.
		logger.Warn("traces lack some resource attributes: check OTEL_RESOURCE_ATTRIBUTES", "error", err)
	}
	provider := sdk.NewTracerProvider(sdk.WithBatcher(exporter), sdk.WithResource(res))
	return tracing.Middleware(provider)(handler), func() {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), flushTimeout)
		defer cancel()
		if err := provider.Shutdown(ctx); err != nil {
			logger.Warn("cannot export the remaining traces", "error", err)
		}
	}, nil
}
