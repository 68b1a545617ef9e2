// Figures runs Rowlock's own benchmarks and writes the results into bench/README.md. Run it with `make figures` on an idle machine.
package main

import (
	"context"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"strings"
	"time"

	"github.com/rowlock/rowlock/bench/internal/page"
)

func main() {
	commit := flag.String("commit", "unknown", "commit that the binaries in bin were built from")
	file := flag.String("page", "bench/README.md", "page to update")
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	err := update(ctx, *file, *commit)
	stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, "figures:", err)
		os.Exit(1)
	}
}

func update(ctx context.Context, file, commit string) error {
	const begin, end = "<!-- begin make figures -->\n", "<!-- end make figures -->\n"
	if err := page.Check(file, begin, end); err != nil {
		return err
	}
	tables := fmt.Sprintf("Commit %s, measured on %s.\n", commit, time.Now().Format(time.DateOnly))
	for _, s := range sections {
		tables += "\n### " + s.title + "\n\n| Measurement | Result | Command |\n|---|---:|---|\n"
		for _, b := range s.benchmarks {
			start := time.Now()
			rows, err := b.measure(ctx)
			if err != nil {
				return fmt.Errorf("%s: %w", b.command, err)
			}
			fmt.Print(rows)
			fmt.Fprintf(os.Stderr, "%s took %s\n", b.command, time.Since(start).Round(time.Second))
			tables += rows
		}
	}
	return page.Replace(file, begin, end, tables)
}

// measure runs the benchmark and returns its table rows.
func (b benchmark) measure(ctx context.Context) (string, error) {
	words := strings.Fields("bin/" + b.command + " -o json")
	reports := make([][]byte, b.runs)
	for i := range reports {
		command := exec.CommandContext(ctx, words[0], words[1:]...)
		command.Stderr = os.Stderr
		command.Cancel = func() error { return command.Process.Signal(os.Interrupt) } // it stops its servers
		var err error
		if reports[i], err = command.Output(); err != nil {
			return "", err
		}
	}
	return b.rows(reports)
}
