package serve

import (
	"strconv"
	"strings"
	"time"

	"github.com/spf13/pflag"

	"github.com/rowlock/rowlock/cmd/rowlock/cli"
	"github.com/rowlock/rowlock/internal/base/outbound"
	"github.com/rowlock/rowlock/rpc/alert"
	"github.com/rowlock/rowlock/worker"
	"github.com/rowlock/rowlock/worker/webhook"
)

// This file has the flags for two kinds of outgoing HTTP requests: those with which a worker
// delivers tasks to the URL of --http, and those with which a server sends alerts to webhooks. Both
// take the same credential files.

// untilEmptyMaxOutage is how long a worker with --until-empty pauses for a failing endpoint. After
// that, failures count as attempts again. Such a worker is a batch job, which must exit even if the
// endpoint never recovers.
const untilEmptyMaxOutage = 15 * time.Second

// addCredentialFlags registers the flags that name the credential files for outgoing requests.
// prefix starts each flag's name, as "http" does in --http-secret-file. requests describes the
// requests in the help text.
func addCredentialFlags(
	flags *pflag.FlagSet, credentials *outbound.Credentials, prefix, requests string,
) {
	add := func(value *string, name, usage string) {
		flags.StringVar(value, prefix+name, "", usage)
		cli.Settings(flags, prefix+name)
	}

	add(&credentials.SecretFile, "-secret-file",
		"file with Standard Webhooks secrets, one per line, that sign "+requests)
	add(&credentials.HeaderFile, "-header-file",
		"file with headers for "+requests+", one 'Name: value' per line")
	add(&credentials.CA, "-ca-file",
		"PEM file with the CAs to trust for "+requests+" (default: the system's)")
	add(&credentials.Cert, "-client-cert",
		"PEM file with a client certificate for "+requests)
	add(&credentials.Key, "-client-key",
		"PEM file with the key of --"+prefix+"-client-cert")
}

// httpHandler returns the handler for --http, or nil if that is not set.
func (f *workerFlags) httpHandler() (worker.HandlerFunc, error) {
	credentials := f.credentials
	if f.httpURL == "" {
		if credentials != (outbound.Credentials{}) {
			return nil, cli.Usagef(
				"--http-secret-file, --http-header-file, --http-ca-file and --http-client-cert require --http")
		}
		if f.holdKey {
			return nil, cli.Usagef("--http-hold-key requires --http")
		}
		return nil, nil
	}

	config := webhook.Config{
		URL:      f.httpURL,
		Snooze:   f.snooze,
		Patience: f.busyFor,
		Timeout:  noTimeLimit,
		HoldKey:  f.holdKey,

		// A paused worker keeps trying tasks to find out whether the endpoint has recovered. Those
		// tries would use up --max-tasks, so a worker with that limit does not pause.
		PauseWorker: f.maxTasks == 0,

		SecretFile: credentials.SecretFile,
		HeaderFile: credentials.HeaderFile,
		CAFile:     credentials.CA,
		CertFile:   credentials.Cert,
		KeyFile:    credentials.Key,
	}
	for _, text := range f.busyStatus {
		code, err := strconv.Atoi(strings.TrimSpace(text))
		if err != nil {
			return nil, cli.Usagef("--http-busy-status %q: want status codes, such as 404,502",
				text)
		}
		config.BusyStatus = append(config.BusyStatus, code)
	}
	if f.untilEmpty {
		config.MaxOutage = untilEmptyMaxOutage
	}

	handler, err := webhook.Handler(config)
	if err != nil {
		return nil, cli.Usagef("--http: %s", strings.TrimPrefix(err.Error(), "webhook: "))
	}
	return handler, nil
}

// alertFlags configure the notifications of alerts, and how a server authenticates to their webhooks.
type alertFlags struct {
	alert.Credentials
	dashboardURL string // the target of the links in notifications
	refusal      error  // if set, as by --drill, notifications fail with it and are not sent
}

func (a *alertFlags) add(flags *pflag.FlagSet) {
	flags.StringSliceVar(&a.URLs, "alert-urls", nil,
		"alert webhooks, including the paths below them, to which the other --alert flags apply")
	flags.StringVar(&a.dashboardURL, "dashboard-url", "",
		"address at which people open the dashboard, such as https://rowlock.example.com, for links in the notifications of alerts")
	cli.Settings(flags, "alert-urls", "dashboard-url")
	addCredentialFlags(flags, &a.Files, "alert", "requests to --alert-urls")
}

// check validates the flags. The credential files are sent only to the webhooks in --alert-urls, so
// each of the two is useless without the other.
func (a *alertFlags) check() error {
	hasFiles := a.Files != (outbound.Credentials{})
	switch {
	case hasFiles && len(a.URLs) == 0:
		return cli.Usagef(
			"--alert-urls is required: the webhooks that may receive the credentials, such as https://ops.example.com/hooks")
	case !hasFiles && len(a.URLs) > 0:
		return cli.Usagef(
			"--alert-urls requires --alert-secret-file, --alert-header-file, --alert-ca-file or --alert-client-cert")
	}

	if err := a.CheckURLs(); err != nil {
		return cli.Usagef("--alert-urls: %v", err)
	}
	if err := alert.CheckDashboard(a.dashboardURL); err != nil {
		return cli.Usagef("--dashboard-url: %v", err)
	}
	if err := a.Files.Check(); err != nil {
		return cli.Usagef("alert credentials: %v", err)
	}
	return nil
}
