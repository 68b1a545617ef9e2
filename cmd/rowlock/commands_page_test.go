package main

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/rowlock/rowlock/cmd/rowlock/cli"
)

const flagHeader = "| Flag | Default | Meaning |\n|---|---|---|\n"

// markdownText escapes the characters of a help text that Markdown would interpret.
var markdownText = strings.NewReplacer(`\`, `\\`, "|", `\|`, "<", "&lt;", "*", `\*`, "](", `]\(`)

// TestCommandsPage checks that docs/reference/commands.md has the help text and the flags of every command.
func TestCommandsPage(t *testing.T) {
	root := rootCommand(testProgram())
	groups := cli.FlagGroups(findCommand(t, root, "enqueue"))
	common := append(flagRows(root.PersistentFlags()), flagRows(groups[len(groups)-1].Flags)...)
	var b strings.Builder
	b.WriteString("<!-- This page is generated from the help texts: make generate. -->\n\n# Commands\n\n")
	b.WriteString("`rowlock help COMMAND` prints the same text. [Configuration](../configuration.md) lists the environment variables.\n\n")
	b.WriteString("## Common flags\n\nCommands that connect to a server accept these flags.\n\n" + flagHeader + strings.Join(common, ""))
	commands(root, func(cmd *cobra.Command) {
		if cmd.HasParent() && !cmd.Hidden {
			describeCommand(&b, cmd, common)
		}
	})
	checkReferencePage(t, "commands.md", b.String())
}

// describeCommand writes the section of a command, without the given rows of flags.
func describeCommand(b *strings.Builder, cmd *cobra.Command, omit []string) {
	level, help := "##", cmd.Long
	if cmd.Parent().HasParent() {
		level = "###"
	}
	if help == "" {
		help = cmd.Short + "."
	}
	fmt.Fprintf(b, "\n%s %s\n\n", level, cmd.CommandPath())
	for paragraph := range strings.SplitSeq(strings.Trim(help, "\n"), "\n\n") {
		if lines := "\n" + paragraph; strings.Contains(lines, "\n ") || strings.Contains(lines, "\n\t") { // indented lines are commands or tables
			fmt.Fprintf(b, "```text\n%s\n```\n\n", paragraph)
		} else {
			b.WriteString(markdownText.Replace(paragraph) + "\n\n")
		}
	}
	fmt.Fprintf(b, "```text\n%s\n\nExamples:\n%s\n```\n", cmd.UseLine(), strings.Trim(cmd.Example, "\n"))
	var rows []string
	for _, group := range cli.FlagGroups(cmd) {
		rows = append(rows, flagRows(group.Flags)...)
	}
	rows = slices.DeleteFunc(rows, func(row string) bool { return slices.Contains(omit, row) })
	if len(rows) > 0 {
		b.WriteString("\n" + flagHeader + strings.Join(rows, ""))
	}
}

func flagRows(flags *pflag.FlagSet) (rows []string) {
	flags.VisitAll(func(flag *pflag.Flag) {
		if flag.Hidden || flag.Name == "help" {
			return
		}
		name := "`--" + flag.Name + "`"
		if flag.Shorthand != "" {
			name += ", `-" + flag.Shorthand + "`"
		}
		rows = append(rows, fmt.Sprintf("| %s | %s | %s |\n", name, defaultText(flag), meaningOf(flag)))
	})
	return rows
}

func meaningOf(flag *pflag.Flag) string {
	return markdownText.Replace(strings.TrimSuffix(flag.Usage, " (env "+cli.EnvName(flag.Name)+")"))
}

func findCommand(t *testing.T, root *cobra.Command, name string) *cobra.Command {
	t.Helper()
	cmd, _, err := root.Find([]string{name})
	if err != nil {
		t.Fatal(err)
	}
	return cmd
}

// checkReferencePage checks that a page of docs/reference has the given text. With -update, it writes the page first.
func checkReferencePage(t *testing.T, name, want string) {
	t.Helper()
	page := filepath.Join("..", "..", "docs", "reference", name)
	if *update {
		write(t, page, want)
	}
	got, err := os.ReadFile(page)
	if err != nil {
		t.Fatal(err)
	}
	if string(got) != want {
		t.Errorf("docs/reference/%s is stale: make generate\n%s", name, firstDifference(string(got), want))
	}
}
