package main

import (
	"flag"
	"fmt"
	"io"
	"os"
)

func main() {
	base := flag.String("base", "", "compare with the merge base of HEAD and this commit (default: the upstream branch, or else main)")
	flag.Parse()
	if err := run(".", *base, os.Stdout, os.Stderr); err != nil {
		fmt.Fprintln(os.Stderr, "affected:", err)
		os.Exit(1)
	}
}

func run(root, base string, commands, explanation io.Writer) error {
	if base == "" {
		base = defaultBase(root)
	}
	changed, err := changedFiles(root, base)
	if err != nil {
		return err
	}
	if len(changed) == 0 {
		fmt.Fprintf(explanation, "Nothing has changed since the merge base with %s. To check earlier commits, run: make check BASE=COMMIT\n", base)
		return nil
	}
	packages, err := loadModule(root)
	if err != nil {
		return err
	}
	selected := newPlan(packages, changed)
	fmt.Fprintf(explanation, "Files changed since the merge base with %s: %d\n", base, len(changed))
	selected.explain(explanation)
	selected.printCommands(commands)
	return nil
}
