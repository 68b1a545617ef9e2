// Package httpapi serves a member's HTTP port: the JSON API under /v1/, server-sent events,
// sign-in, probes, metrics and the dashboard. API requests are translated to gRPC requests within
// the process, so both protocols share interceptors and limits.
package httpapi
