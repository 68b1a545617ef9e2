package main

import (
	"flag"
	"fmt"
	"os"
)

func main() {
	path := flag.String("allowed", "", "file with a line for each test that may be skipped: package, test, why")
	strict := flag.Bool("strict", false, "fail if a test is skipped that -allowed does not list")
	brief := flag.Bool("brief", false, "do not name the slow tests, or the skipped tests that -allowed lists")
	flag.Parse()
	if err := run(*path, *strict, *brief); err != nil {
		fmt.Fprintln(os.Stderr, "report:", err)
		os.Exit(1)
	}
}

func run(path string, strict, brief bool) error {
	allowed := allowedSkips{}
	if path != "" {
		file, err := os.Open(path)
		if err != nil {
			return err
		}
		defer file.Close()
		if allowed, err = readAllowed(file); err != nil {
			return fmt.Errorf("%s: %w", path, err)
		}
	}
	r := newReport(os.Stdout)
	if err := r.read(os.Stdin); err != nil {
		return err
	}
	return r.close(allowed, strict, brief)
}
