package main

import (
	"cmp"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/rowlock/rowlock/cmd/rowlock/cli"
)

var update = flag.Bool("update", false, "regenerate the reference pages")

// generated marks the start of the generated tables. The text above it is written by hand.
const generated = "<!-- Below, everything is generated from the program's flags: make generate. -->\n"

// TestConfigurationPage checks that docs/configuration.md lists each setting with its flag, variable and default. -update regenerates the
// tables.
func TestConfigurationPage(t *testing.T) {
	page := filepath.Join("..", "..", "docs", "configuration.md")
	text, err := os.ReadFile(page)
	if err != nil {
		t.Fatal(err)
	}
	written, listed, ok := strings.Cut(string(text), generated)
	if !ok {
		t.Fatalf("%s lacks the line %s", page, generated)
	}
	root := rootCommand(testProgram())
	if example := regexp.MustCompile("(?s)```yaml\n(.*?)```").FindStringSubmatch(written); example == nil {
		t.Errorf("%s has no example of a config file", page)
	} else {
		file := filepath.Join(t.TempDir(), "rowlock.yaml")
		write(t, file, example[1])
		if _, err := cli.ReadConfigFile(file, cli.KnownSettings(root), func() []string { return nil }); err != nil {
			t.Error(err)
		}
	}
	want := reference(t, root)
	if *update {
		write(t, page, written+generated+want)
	} else if listed != want {
		t.Errorf("docs/configuration.md is stale: make generate\n%s", firstDifference(listed, want))
	}
	for _, name := range cli.KnownSettings(root) {
		if !strings.Contains(written+want, "`"+cli.EnvName(name)+"`") {
			t.Errorf("docs/configuration.md lacks %s", cli.EnvName(name))
		}
	}
}

func firstDifference(have, want string) string {
	old, fresh := strings.Split(have, "\n"), strings.Split(want, "\n")
	for i, line := range fresh {
		if i >= len(old) || old[i] != line {
			return fmt.Sprintf("it has %q\nwant   %q", strings.Join(old[min(i, len(old)):min(i+1, len(old))], ""), line)
		}
	}
	return "it has additional lines"
}

// reference returns the generated part of the page, with the settings of the server, the worker and the other commands.
func reference(t *testing.T, root *cobra.Command) string {
	t.Helper()
	var b strings.Builder
	listed := map[string]bool{}
	table := func(title string, sets ...*pflag.FlagSet) {
		var rows []string
		for _, flags := range sets {
			flags.VisitAll(func(flag *pflag.Flag) {
				if cli.IsSetting(flag) && !listed[flag.Name] {
					listed[flag.Name] = true
					rows = append(rows, row(flag))
				}
			})
		}
		slices.SortFunc(rows, cmp.Compare[string])
		fmt.Fprintf(&b, "\n## %s\n\n| flag | environment | default | meaning |\n|---|---|---|---|\n%s", title, strings.Join(rows, ""))
	}
	groups := func(name string) []cli.FlagGroup { return cli.FlagGroups(findCommand(t, root, name)) }
	for i, g := range groups("server") {
		switch {
		case i == 0:
			table("Server", g.Flags)
		case g.Title != cli.OwnTasks:
			table("Server: "+strings.ToLower(g.Title), g.Flags)
		}
	}
	worker := groups("worker")
	table("Worker", worker[0].Flags)
	table("Connection to the servers", worker[len(worker)-1].Flags)
	var others []*pflag.FlagSet
	commands(root, func(cmd *cobra.Command) { others = append(others, cmd.LocalFlags()) })
	table("Other commands", others...)
	return b.String()
}

func row(flag *pflag.Flag) string {
	return fmt.Sprintf("| `--%s` | `%s` | %s | %s |\n", flag.Name, cli.EnvName(flag.Name), defaultText(flag), meaningOf(flag))
}

// defaultText formats a flag's default as a user would type it. It returns "" for a zero value.
func defaultText(flag *pflag.Flag) string {
	value := strings.Trim(flag.DefValue, "[]")
	value = strings.NewReplacer("h0m0s", "h", "m0s", "m").Replace(value)
	if slices.Contains([]string{"", "0", "0s", "false"}, value) {
		return ""
	}
	return "`" + value + "`"
}
