package main

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"time"

	"github.com/rowlock/rowlock/bench/internal/page"
	"github.com/rowlock/rowlock/internal/loadgen"
)

// section is a table of bench/README.md.
type section struct {
	title        string
	measurements []measurement
}

// measurement is a command and the figures that are published from its JSON report.
type measurement struct {
	command string // "rowlock ...", or a subcommand of this program
	runs    int    // odd, so that the median is a measured value
	figures []figure
}

type figure struct {
	label string
	path  string // dotted path in the JSON report
	unit  unit
}

type unit struct {
	divisor float64
	format  string
}

var (
	micros          = unit{1, "%.0f µs"}
	millis          = unit{1, "%.1f ms"}
	seconds         = unit{1, "%.1f s"}
	millisAsSeconds = unit{1000, "%.2f s"}
	mebibytes       = unit{1 << 20, "%.0f MiB"}
	percent         = unit{0.01, "%.0f%%"}
	finePercent     = unit{0.01, "%.2f%%"}
)

// sections lists the published figures that bench/peers does not measure. bench/METHOD.md lists the same commands.
var sections = []section{
	{"Enqueue cost", []measurement{
		{"rowlock bench enqueue-single --clients 64 --duration 3s", 3, []figure{
			{"Server CPU per task, 64 connections", "server_cpu_us_per_task.enqueue-single", micros},
		}},
	}},
	{"A backlog of one million tasks", []measurement{
		{"rowlock bench backlog", 1, []figure{
			{"Memory at rest", "backlog.rss_anon_bytes", mebibytes},
			{"Memory right after enqueueing", "backlog.rss_anon_after_fill_bytes", mebibytes},
			{"Data directory", "backlog.data_bytes", mebibytes},
			{"Restart", "backlog.restart_seconds", seconds},
			{"Throughput relative to a backlog of 10,000", "backlog.many_to_few", percent},
		}},
		{"rowlock bench fairness --duration 30s", 1, []figure{
			{"Another tenant's pick-up, p50", "fairness.pickup_ms.p50", millis},
			{"Another tenant's pick-up, p99", "fairness.pickup_ms.p99", millis},
		}},
	}},
	{"Write downtime during failover", []measurement{
		{"failover -trials 10 -window 2s", 1, []figure{
			{"Leader killed, median", "write_gap_ms.p50", millisAsSeconds},
			{"Leader killed, longest", "write_gap_ms.max", millisAsSeconds},
		}},
		{"failover -trials 10 -profile fast -window 2s", 1, []figure{
			{"Leader killed, fast profile, median", "write_gap_ms.p50", millisAsSeconds},
			{"Leader killed, fast profile, longest", "write_gap_ms.max", millisAsSeconds},
		}},
		{"failover -trials 10 -signal stop -stop 4s", 1, []figure{
			{"Leader frozen, median", "producer_gap_ms.p50", millisAsSeconds},
			{"Leader frozen, longest", "producer_gap_ms.max", millisAsSeconds},
		}},
		{"failover -trials 10 -signal stop -stop 4s -sdk python", 1, []figure{
			{"Leader frozen, Python, median", "producer_gap_ms.p50", millisAsSeconds},
			{"Leader frozen, Python, longest", "producer_gap_ms.max", millisAsSeconds},
		}},
		{"failover -trials 10 -signal stop -stop 4s -sdk typescript", 1, []figure{
			{"Leader frozen, TypeScript, median", "producer_gap_ms.p50", millisAsSeconds},
			{"Leader frozen, TypeScript, longest", "producer_gap_ms.max", millisAsSeconds},
		}},
	}},
	{"Idle servers", []measurement{
		{"idle -for 20s", 1, []figure{
			{"CPU of a single server", "single.cores", finePercent},
			{"CPU of a leader of three", "leader.cores", finePercent},
			{"CPU of a follower", "follower.cores", finePercent},
		}},
	}},
	{"Backup and restore", []measurement{
		{"recovery -tasks 200000 -rounds 1 -window 5s -backup-rate 16MiB", 1, []figure{
			{"State size", "state_bytes", mebibytes},
			{"Save", "save_seconds", seconds},
			{"Verify", "verify_seconds", seconds},
			{"Restore into a new server", "serving_seconds", seconds},
			{"Restore into the running server", "online_restore_seconds", seconds},
			{"Enqueue p99 at half load", "quiet.ack_ms.p99", millis},
			{"Enqueue p99 during a backup", "during_backups.ack_ms.p99", millis},
		}},
	}},
}

const resultsPage = "bench/README.md"

// figures runs the measurements of all sections, and writes their tables, the version and the machine to the results page. It then
// copies the headlines from that page to the project's README.
type figures struct {
	version, page, readme string
	measure               bool
}

func (f *figures) defineFlags(flags *flag.FlagSet) {
	flags.StringVar(&f.version, "version", "unknown", "version of bin/rowlock")
	flags.StringVar(&f.page, "page", resultsPage, "page to update")
	flags.StringVar(&f.readme, "readme", "", "page that gets the headlines (default: README.md, unless -page names another page)")
	flags.BoolVar(&f.measure, "measure", true, "run the measurements; if false, only copy the headlines from the published results")
}

func (f *figures) run(ctx context.Context) error {
	if f.readme == "" && f.page == resultsPage {
		f.readme = "README.md"
	}
	if f.readme == "" {
		if !f.measure {
			return errors.New("-measure=false needs -readme if -page names another page")
		}
		return f.publish(ctx)
	}

	err := page.Check(f.readme, "performance")
	if err == nil && f.measure {
		err = f.publish(ctx)
	}
	if err != nil {
		return err
	}
	table, err := headlineTable(f.page)
	if err != nil {
		return err
	}
	return page.Replace(f.readme, "performance", table)
}

// publish runs the measurements and updates the results page.
func (f *figures) publish(ctx context.Context) error {
	if err := errors.Join(page.Check(f.page, "date"), page.Check(f.page, "figures")); err != nil {
		return err
	}
	var tables strings.Builder
	for _, s := range sections {
		fmt.Fprintf(&tables, "\n### %s\n\n| measurement | result |\n|---|---:|\n", s.title)
		for _, m := range s.measurements {
			fmt.Fprintln(os.Stderr, "running", m.command)
			rows, err := m.run(ctx)
			if err != nil {
				return fmt.Errorf("%s: %w", m.command, err)
			}
			fmt.Print(rows)
			tables.WriteString(rows)
		}
	}
	return errors.Join(page.Replace(f.page, "date", origin(f.version, time.Now())), page.Replace(f.page, "figures", tables.String()))
}

// run runs the command in new processes and returns its table rows.
func (m measurement) run(ctx context.Context) (string, error) {
	program, err := os.Executable()
	if err != nil {
		return "", err
	}
	args := strings.Fields(m.command + " -o json")
	if args[0] == "rowlock" {
		program, args = "bin/rowlock", args[1:]
	}
	reports := make([][]byte, m.runs)
	for i := range reports {
		cmd := exec.CommandContext(ctx, program, args...)
		cmd.Stderr = os.Stderr
		cmd.Cancel = func() error { return cmd.Process.Signal(os.Interrupt) } // lets the command stop its servers
		if reports[i], err = cmd.Output(); err != nil {
			return "", err
		}
	}
	return m.rows(reports)
}

// rows formats the median of each figure over the reports.
func (m measurement) rows(reports [][]byte) (string, error) {
	var out strings.Builder
	for _, f := range m.figures {
		values := make([]float64, len(reports))
		for i, report := range reports {
			var err error
			if values[i], err = f.read(report); err != nil {
				return "", err
			}
		}
		fmt.Fprintf(&out, "| %s | "+f.unit.format+" |\n", f.label, median(values)/f.unit.divisor)
	}
	return out.String(), nil
}

// read returns the figure's value in a report. It refuses a 99th percentile of too few samples.
func (f figure) read(report []byte) (float64, error) {
	if parent, ok := strings.CutSuffix(f.path, ".p99"); ok {
		samples, err := numberAt(report, parent+".count")
		if err != nil {
			return 0, err
		}
		if samples < loadgen.TailSamples {
			return 0, fmt.Errorf("%s rests on %.0f samples, and needs %d: measure for longer", f.path, samples, loadgen.TailSamples)
		}
	}
	return numberAt(report, f.path)
}

func numberAt(report []byte, path string) (float64, error) {
	var value any
	if err := json.Unmarshal(report, &value); err != nil {
		return 0, err
	}
	for key := range strings.SplitSeq(path, ".") {
		object, _ := value.(map[string]any)
		value = object[key]
	}
	n, ok := value.(float64)
	if !ok {
		return 0, fmt.Errorf("the report has no number at %s", path)
	}
	return n, nil
}
