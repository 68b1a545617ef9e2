package manpage

import (
	"strings"
	"testing"

	"github.com/spf13/cobra"
)

// TestPageEscapesAndKeepsLayout checks that roff's special characters are escaped, and that indented lines keep their layout.
func TestPageEscapesAndKeepsLayout(t *testing.T) {
	cmd := &cobra.Command{
		Use: "tool", Short: "Does it", Run: func(*cobra.Command, []string) {},
		Long:    "First line,\nand more.\n\n  a   table\n\n  goes on\n.hidden files aren't requests.",
		Example: `  tool --to '\d+' ~/é … ` + "`date`",
	}
	cmd.Flags().Int("to", 3, "where `PORT` is")
	cmd.Flags().Bool("secret", false, "")
	if err := cmd.Flags().MarkHidden("secret"); err != nil {
		t.Fatal(err)
	}
	got := string(page(cmd, "v1", "2026-01-02"))
	for _, want := range []string{
		`.TH "TOOL" 1 "2026-01-02" "rowlock v1" "Rowlock"` + "\n",
		"\nFirst line,\nand more.\n.PP\n.PP\n.nf\n  a   table\n.sp\n  goes on\n.fi\n\\&.hidden files aren\\(aqt requests.\n",
		`  tool \-\-to \(aq\ed+\(aq \(ti/\[u00E9] ... \(gadate\(ga` + "\n.fi\n",
		".TP\n\\fB\\-\\-to PORT\\fR\nwhere PORT is (default 3)\n",
	} {
		if !strings.Contains(got, want) {
			t.Errorf("no %q in\n%s", want, got)
		}
	}
	if strings.Contains(got, "secret") {
		t.Errorf("the page lists a hidden flag:\n%s", got)
	}
}
