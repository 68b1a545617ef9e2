package doctor

import (
	"cmp"
	"context"
	"crypto/tls"
	"fmt"
	"net"
	"net/http"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/rowlock/rowlock/internal/base/unixsocket"
	"github.com/rowlock/rowlock/internal/render"
	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

// Doctor diagnoses a cluster. Set the exported fields, and then call Examine or ExamineSecurity once.
type Doctor struct {
	Report

	// Addrs are API addresses of some or all members, host:port.
	Addrs []string

	// TLS configures the connections to the members. If it is nil, they use plaintext.
	TLS *tls.Config

	// Credentials are sent with each request. They may be nil.
	Credentials credentials.PerRPCCredentials

	// Dial, if set, opens the connections to the API in place of the system's network. It is meant
	// for use with ClientOnly and without TLS.
	Dial func(ctx context.Context, addr string) (net.Conn, error)

	// Own is the version of this program.
	Own string

	// DataDir is a local data directory to check. It may be empty.
	DataDir string

	// Files are local files that only their owner should be able to read, such as keys and tokens.
	Files []string

	// Certificates are local PEM files whose expiry is checked.
	Certificates []string

	// ClientOnly skips the checks of the Raft and HTTP ports, which may be reachable only from the
	// members' own network.
	ClientOnly bool

	// Search lists local files, directories and glob patterns to search for world-readable secrets.
	Search []string

	// Timeout limits a DNS lookup, a connection attempt or a simple request. A value below 3 s means
	// 3 s.
	Timeout time.Duration

	// Now returns the current time of this machine.
	Now func() time.Time

	resolvedHosts  map[string]bool          // host names that were resolved
	examinedAddrs  map[string]bool          // API addresses that were examined
	members        []*member                // members that responded
	tokenRefusedAt []string                 // API addresses whose members refused the doctor's token
	listedMembers  []*rowlockv1.MemberState // the leader's member list

	backupHealth *rowlockv1.GetBackupHealthResponse // nil if the leader did not report it

	certificates []seenCertificate         // certificates seen so far
	probes       map[string]authProbe      // how each API address answers a request without a token
	settings     map[string]memberSettings // the settings that each API address reports
	tokenNames   map[string]string         // token names by ID; nil if the tokens were not listed

	// causeReported is set once a finding says why no member is usable or why there is no leader.
	// findMembers then omits its general finding that no member responds.
	causeReported bool
}

// Examine runs the health checks and adds their findings to the report.
func (d *Doctor) Examine(ctx context.Context) {
	d.resolvedHosts = map[string]bool{}
	d.examinedAddrs = map[string]bool{}
	d.settings = map[string]memberSettings{}

	// The order matters. examineMember and findMembers fill d.members, which later checks read.
	// checkWorkload fetches d.backupHealth, which the checks of the backups read.
	for _, addr := range d.Addrs {
		d.examineMember(ctx, addr)
	}
	d.findMembers(ctx)
	d.compareMembers()
	d.checkWorkload(ctx)

	if !d.ClientOnly {
		for _, m := range d.members {
			d.checkMetrics(ctx, m)
			d.memory(m)
			d.streams(m)
			d.checkJoin(m)
		}
		d.cutErrors()
		d.compareSettings()
		d.backups()
		d.limits(ctx)
	} else if d.backupHealth.GetUnhealthy() {
		d.reportBackupHealth()
	}

	d.files()
	if d.DataDir != "" {
		d.dataDir()
	}
}

// dial returns a gRPC connection to addr, which the caller must close.
func (d *Doctor) dial(addr string) (*grpc.ClientConn, error) {
	transport := insecure.NewCredentials()
	if d.TLS != nil {
		transport = credentials.NewTLS(d.TLS)
	}

	options := []grpc.DialOption{grpc.WithTransportCredentials(transport)}
	if d.Credentials != nil {
		options = append(options, grpc.WithPerRPCCredentials(d.Credentials))
	}
	if d.Dial != nil {
		options = append(options, grpc.WithContextDialer(d.Dial))
	}
	return grpc.NewClient(unixsocket.Target(addr), options...)
}

// httpClient returns a client and the URL scheme for the members' HTTP ports.
func (d *Doctor) httpClient() (*http.Client, string) {
	if d.TLS == nil {
		return &http.Client{Timeout: d.timeout()}, "http"
	}

	transport := &http.Transport{TLSClientConfig: d.TLS.Clone(), DisableKeepAlives: true}
	return &http.Client{Timeout: d.timeout(), Transport: transport}, "https"
}

// formatSpan formats a duration. Short ones, such as round trips, keep fractions of a millisecond.
func formatSpan(duration time.Duration) string {
	if duration < 10*time.Millisecond {
		return duration.Round(10 * time.Microsecond).String()
	}
	return render.Span(duration)
}

// dialableAddr returns a dialable form of an address that a member reports for itself. If the host
// is empty or a wildcard such as 0.0.0.0, it is replaced with the host of reached, the address at
// which the member was contacted.
func dialableAddr(addr, reached string) string {
	host, port, err := net.SplitHostPort(addr)
	if err != nil {
		return addr
	}

	if ip := net.ParseIP(host); host == "" || (ip != nil && ip.IsUnspecified()) {
		if unixsocket.Is(reached) {
			host = "localhost"
		} else if reachedHost, _, err := net.SplitHostPort(reached); err == nil {
			host = reachedHost
		}
	}
	return net.JoinHostPort(host, port)
}

// Grade is the severity of a finding.
type Grade string

// Grades of findings.
const (
	Good    Grade = "ok"
	Warning Grade = "warning" // works now, but may cause a failure later
	Bad     Grade = "bad"     // does not work, or puts a guarantee at risk
	Unknown Grade = "unknown" // could not be checked, with no sign of a problem
)

// gradeBy grades a value that is worse when it is higher. It returns fix only if the grade is not
// Good.
func gradeBy[T cmp.Ordered](value, warning, bad T, fix string) (Grade, string) {
	switch {
	case value > bad:
		return Bad, fix
	case value > warning:
		return Warning, fix
	}
	return Good, ""
}

// Finding is the result of one check.
type Finding struct {
	Grade   Grade  `json:"grade"`
	Check   string `json:"check"`          // the name of the check, such as dns, port, tls or clock
	Subject string `json:"subject"`        // the checked address, member or file
	Found   string `json:"found"`          // what the check found
	Fix     string `json:"mend,omitempty"` // the suggested remedy, if there is one
}

// Report collects findings in the order of the checks.
type Report struct{ Findings []Finding }

// add adds a finding. fix is the suggested remedy, or empty, and format says what was found.
func (r *Report) add(grade Grade, check, subject, fix, format string, args ...any) {
	r.Findings = append(r.Findings, Finding{
		Grade:   grade,
		Check:   check,
		Subject: subject,
		Found:   fmt.Sprintf(format, args...),
		Fix:     fix,
	})
}

// good adds the finding of a check that passed.
func (r *Report) good(check, subject, format string, args ...any) {
	r.add(Good, check, subject, "", format, args...)
}

// Count returns the number of findings with the given grade.
func (r *Report) Count(grade Grade) (count int) {
	for i := range r.Findings {
		if r.Findings[i].Grade == grade {
			count++
		}
	}
	return count
}
