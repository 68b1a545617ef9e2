package archtest

import (
	"fmt"
	"go/types"
	"regexp"
	"slices"
	"strings"
)

// subjects lists the types of package task whose fields are private to the files of their subject,
// such as hold.go and hold_record.go.
var subjects = map[string][]string{
	"audit":     {"auditLog", "auditEntry", "keptEntry"},
	"batch":     {"batchTable", "batch", "callback", "resultHold"},
	"breaker":   {"breakerTable", "breaker"},
	"document":  {"documentTable", "documentSpace", "document"},
	"hold":      {"holdTable"},
	"import":    {"importCounter"},
	"journal":   {"journalTable", "durableTask", "cachedValue"},
	"operation": {"operationTable", "operation"},
	"quota":     {"quotaTable", "meter", "account", "item"},
	"schedule":  {"scheduleTable", "schedule", "ledger", "runLog"},
	"workflow":  {"workflowTable", "workflow"},
}

// mayQuery lists the exported methods of Machine that may use queries. The others, and those of
// Loader, must have the same effect in every version.
var mayQuery = []string{"Machine.View", "Machine.Check"}

// Core checks the structure of package task, given the types of its subjects:
//
//   - Nothing that applies, saves or loads the state reaches a query or a check.
//   - The methods of View are in the files of queries.
//   - Only the files of a subject touch the fields of its types.
func Core(packages []Package, subjects map[string][]string) ([]string, error) {
	i := slices.IndexFunc(packages, func(p Package) bool { return p.ImportPath == p.Module.Path+"/task" })
	if i < 0 {
		return nil, fmt.Errorf("none of %d packages is task", len(packages))
	}
	core, err := typeCheck(&packages[i])
	if err != nil {
		return nil, err
	}

	broken := slices.Concat(core.reachedQueries(), core.misplacedQueries(), core.foreignFields(subjects))
	slices.Sort(broken)
	return broken, nil
}

// The files of package task whose changes need no feature level are those of queries and of checks.
var (
	isQueryFile = regexp.MustCompile(`^(\w+_)?view\.go$`).MatchString
	isCheckFile = regexp.MustCompile(`^(check(_\w+)?|\w+_check)\.go$`).MatchString
)

// isQuery reports whether an object is a method of View, or a function, constant or variable that a
// file of queries or checks declares.
func (t *typed) isQuery(object types.Object) bool {
	if _, isType := object.(*types.TypeName); isType || object.Pkg() != t.pkg {
		return false
	}
	isTopLevel := object.Parent() == t.pkg.Scope() || receiverName(object) != ""
	file := t.fileAt(object.Pos())
	return receiverName(object) == "View" || (isTopLevel && (isQueryFile(file) || isCheckFile(file)))
}

func (t *typed) reachedQueries() (broken []string) {
	found := newCallGraph(t).reach(t.entryPoints(), t.isQuery)
	for object := range found {
		if t.isQuery(object) {
			broken = append(broken, fmt.Sprintf("%s: a rule uses a query or a check; move the logic from %s to a file of rules: %s",
				t.set.Position(found[object].Pos()), t.fileAt(object.Pos()), found.pathTo(object)))
		}
	}
	return broken
}

// entryPoints returns the methods through which the state is applied, saved and loaded. They include
// those that the generic packages below task call through their constraints.
func (t *typed) entryPoints() (roots []types.Object) {
	constraints := t.importedInterfaceMethods()
	for _, object := range t.info.Defs {
		receiver := receiverName(object)
		if receiver == "" || !object.Exported() || slices.Contains(mayQuery, qualifiedName(object)) {
			continue
		}
		if receiver == "Machine" || receiver == "Loader" || (constraints[object.Name()] && !t.isQuery(object)) {
			roots = append(roots, object)
		}
	}
	slices.SortFunc(roots, func(a, b types.Object) int { return strings.Compare(qualifiedName(a), qualifiedName(b)) })
	return roots
}

// importedInterfaceMethods returns the names of the methods of the interfaces in the packages below
// this one.
func (t *typed) importedInterfaceMethods() map[string]bool {
	names := map[string]bool{}
	for _, imported := range t.pkg.Imports() {
		if !strings.HasPrefix(imported.Path(), t.pkg.Path()+"/") {
			continue
		}
		for _, name := range imported.Scope().Names() {
			if declared, ok := imported.Scope().Lookup(name).Type().Underlying().(*types.Interface); ok {
				for method := range declared.Methods() {
					names[method.Name()] = true
				}
			}
		}
	}
	return names
}

func (t *typed) misplacedQueries() (broken []string) {
	for name, object := range t.info.Defs {
		if receiverName(object) == "View" && !isQueryFile(t.fileAt(name.Pos())) {
			broken = append(broken, fmt.Sprintf("%s: %s belongs in a file that ends in _view.go",
				t.set.Position(name.Pos()), qualifiedName(object)))
		}
	}
	return broken
}

func (t *typed) foreignFields(subjects map[string][]string) (broken []string) {
	type owner struct{ subject, typeName string }
	owners := map[types.Object]owner{}
	for subject, typeNames := range subjects {
		for _, name := range typeNames {
			declared := t.pkg.Scope().Lookup(name)
			if declared == nil {
				broken = append(broken, fmt.Sprintf("subject %s has no type %s", subject, name))
				continue
			}
			for field := range declared.Type().Underlying().(*types.Struct).Fields() {
				owners[field] = owner{subject, name}
			}
		}
	}

	for name, object := range t.info.Uses {
		owner, isOwned := owners[object]
		file := t.fileAt(name.Pos())
		if isOwned && file != owner.subject+".go" && !strings.HasPrefix(file, owner.subject+"_") {
			broken = append(broken, fmt.Sprintf("%s: %s.%s is private to the files %s*.go; add a method to one of their files of rules",
				t.set.Position(name.Pos()), owner.typeName, name.Name, owner.subject))
		}
	}
	return broken
}

// Readers checks that the API reads the state only through a task.View. Tests are exempt.
func Readers(packages []Package) ([]string, error) {
	var broken []string
	for i := range packages {
		p := &packages[i]
		if rel, _ := p.rel(p.ImportPath); component(rel) != "rpc" {
			continue
		}
		for _, path := range p.files(false) {
			s, err := parse(path)
			if err != nil {
				return nil, err
			}
			for _, use := range s.calls(p.Module.Path+"/task", "Machine", "NewMachine", "Loader", "NewLoader") {
				broken = append(broken, fmt.Sprintf("%s: task.%s: the API gets only a task.View", s.at(use), use.Sel.Name))
			}
		}
	}
	return broken, nil
}
