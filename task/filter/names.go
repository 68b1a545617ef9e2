package filter

import (
	"fmt"
	"math"
	"slices"
	"strings"

	"cel.dev/cel-go/common/ast"
	"cel.dev/cel-go/common/operators"

	"github.com/rowlock/rowlock/task"
)

// enumFields lists the valid values of the fields that are enumerations.
var enumFields = map[string][]string{"state": stateNames(), "reason": reasonNames()}

func stateNames() (names []string) {
	for s := task.Scheduled; s <= task.DeadLetter; s++ {
		names = append(names, s.String())
	}
	return names
}

func reasonNames() (names []string) {
	undefined := task.Reason(math.MaxUint8).String()
	for r := task.ReasonFailed; r.String() != undefined; r++ {
		names = append(names, r.String())
	}
	return names
}

// checkNames rejects comparisons of an enumeration field with a value that it can never have.
// Otherwise a typo such as state != "Pending" would select all tasks.
func checkNames(expression *ast.AST) error {
	for _, call := range ast.MatchDescendants(ast.NavigateAST(expression), ast.KindMatcher(ast.CallKind)) {
		args := call.AsCall().Args()
		if name := call.AsCall().FunctionName(); (name != operators.Equals && name != operators.NotEquals && name != operators.In) || len(args) != 2 {
			continue
		}
		for i, arg := range args {
			if arg.Kind() != ast.IdentKind || enumFields[arg.AsIdent()] == nil {
				continue
			}
			if err := checkNamed(arg.AsIdent(), args[1-i]); err != nil {
				return err
			}
		}
	}
	return nil
}

func checkNamed(field string, with ast.Expr) error {
	if with.Kind() == ast.ListKind {
		for _, element := range with.AsList().Elements() {
			if err := checkNamed(field, element); err != nil {
				return err
			}
		}
		return nil
	}
	if with.Kind() != ast.LiteralKind {
		return nil
	}
	name, ok := with.AsLiteral().Value().(string)
	if !ok || slices.Contains(enumFields[field], name) || (name == "" && field == "reason") {
		return nil
	}
	return fmt.Errorf("unknown %s %q: use one of %s", field, name, strings.Join(enumFields[field], ", "))
}
