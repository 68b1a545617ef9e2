package filter

import (
	"errors"
	"fmt"
	"regexp"
	"strings"

	"cel.dev/cel-go/cel"
)

// CEL's error messages are written for those who know its grammar. This file rewords them for the
// author of a filter, and suggests corrections for common mistakes.

// compileError returns the error for an expression that CEL has rejected with the given issues. If
// the expression would compile with CEL's operators in place of SQL's, the error shows that form.
func compileError(env *cel.Env, text string, issues *cel.Issues) error {
	corrected := fromSQL(text)
	if corrected != text && compiles(env, corrected) {
		oneLine := strings.ReplaceAll(corrected, "\n", " ")
		return fmt.Errorf("the filter uses SQL operators: write %s", oneLine)
	}
	return describeIssues(issues, text)
}

// compiles reports whether CEL can parse and type-check an expression.
func compiles(env *cel.Env, text string) bool {
	ast, issues := env.Parse(text)
	if issues.Err() != nil || checkTypeGrowth(ast.NativeRep().Expr()) != nil {
		return false
	}
	_, issues = env.Check(ast)
	return issues.Err() == nil
}

// sqlOperatorOrLiteral matches an SQL operator. It also matches string literals and CEL operators,
// so that fromSQL leaves their contents unchanged.
var sqlOperatorOrLiteral = regexp.MustCompile(
	`"(?:[^"\\]|\\.)*"` + // a string in double quotes
		`|'(?:[^'\\]|\\.)*'` + // a string in single quotes
		`|[=!<>]=` + // a CEL operator that contains =
		`|<>|=|\b(?i:and|or|not)\b`, // an SQL operator
)

// fromSQL replaces SQL operators with their CEL equivalents.
func fromSQL(text string) string {
	return sqlOperatorOrLiteral.ReplaceAllStringFunc(text, func(word string) string {
		switch strings.ToLower(word) {
		case "=":
			return "=="
		case "<>":
			return "!="
		case "and":
			return "&&"
		case "or":
			return "||"
		case "not":
			return "!"
		}
		return word
	})
}

// maxIssues is the maximum number of errors that are reported for one expression.
const maxIssues = 3

// describeIssues formats compilation errors and their positions as a single line. If the expression
// has an unknown name, the error also lists the fields that a filter can use.
func describeIssues(issues *cel.Issues, text string) error {
	var problems []string
	listFields := false
	for i, issue := range issues.Errors() {
		if i == maxIssues {
			problems = append(problems, "and more")
			break
		}

		message := strings.TrimSpace(issue.Message)
		message = strings.TrimSuffix(message, " (in container '')")
		message = strings.ReplaceAll(message, "undeclared reference to", "unknown name")

		// The text that was replaced above occurs in CEL's message for an unknown name.
		if message != issue.Message {
			listFields = true
		}
		problems = append(problems, positionOf(issue, text)+": "+reword(message)+hintFor(message))
	}

	summary := "invalid filter at " + strings.Join(problems, "; at ")
	if listFields {
		summary += ". The fields are " + fieldList()
	}
	return errors.New(summary)
}

// positionOf returns the column of an issue, counted from 1, and its line if text has several.
func positionOf(issue *cel.Error, text string) string {
	column := fmt.Sprintf("column %d", issue.Location.Column()+1)
	if !strings.Contains(text, "\n") {
		return column
	}
	return fmt.Sprintf("line %d, %s", issue.Location.Line(), column)
}

// expectedTokens matches the list of acceptable tokens in a parser error.
var expectedTokens = regexp.MustCompile(` expecting \{.*\}`)

// plainWording pairs the parser's jargon with its replacements.
var plainWording = strings.NewReplacer(
	"token recognition error at:", "unexpected",
	"extraneous input", "unexpected",
	"mismatched input", "unexpected",
	"no viable alternative at input", "unexpected",
	" expecting <EOF>", ", expected the end of the filter",
	"'<EOF>'", "end",
)

// reword replaces the parser's jargon in one of CEL's error messages.
func reword(message string) string {
	message = expectedTokens.ReplaceAllString(message, ": a value is missing")
	return plainWording.Replace(message)
}

// hints has advice for the CEL error messages that contain a given substring. The first match
// applies. Two substrings omit a word's first letter, so that they match it in either case.
var hints = []struct{ in, say string }{
	{"uration", `write durations as duration("1h30m")`},
	{"imestamp", `write times as timestamp("2026-01-31T00:00:00Z")`},
	{"(int, double)", "convert integers to floats, as in 2.0 or double(priority)"},
	{"(double, int)", "convert integers to floats, as in 2.0 or double(priority)"},
	{"token recognition error at: '=", "use == for equality"},
	{"token recognition error at: '‘", `enclose strings in straight quotes, "…"`},
	{"token recognition error at: '“", `enclose strings in straight quotes, "…"`},
}

// hintFor returns the advice to append to one of CEL's error messages, or "" if there is none.
func hintFor(message string) string {
	for _, h := range hints {
		if strings.Contains(message, h.in) {
			return ": " + h.say
		}
	}
	return ""
}
