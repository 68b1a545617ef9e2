package snippets

import (
	"cmp"
	"path"
	"regexp"
	"strings"
)

// These expressions rely on the layout that gofmt, Ruff and Biome give to imports.
var (
	goImport      = regexp.MustCompile(`(?m)^(?:\t|import )((?:(\w+) )?"(?:\S*?/)??([\w.-]+)(?:/v\d+)?")(?: +//.*)?$`)
	pythonImport  = regexp.MustCompile(`(?m)^((?:from \S+ )?import )(?:\(([^)]*)\)|([^#\n]*))`)
	scriptImport  = regexp.MustCompile(`(?m)^(import (?:type )?)(?:\{([^}]*)\}|([^{"\n]*))( from "[^"]+";)`)
	ownImports    = regexp.MustCompile(`(?m)^(from \S+ )?import `)
	textOrComment = regexp.MustCompile(`f?"(?:[^"\\\n]|\\.)*"|(?://|#) .*`)
)

// withImports returns code, preceded by the imports of its file that it uses. Code that has imports is returned unchanged.
func withImports(file, text, code string) string {
	if ownImports.MatchString(code) {
		return code
	}
	names := textOrComment.ReplaceAllStringFunc(code, func(match string) string {
		if match[0] == 'f' { // a Python f-string can contain names
			return match
		}
		return ""
	})
	var imports []string
	switch path.Ext(file) {
	case ".go":
		imports = goImports(text, names)
	case ".py":
		for _, match := range pythonImport.FindAllStringSubmatch(text, -1) {
			if list := used(match[2]+match[3], names); list != "" {
				imports = append(imports, match[1]+list)
			}
		}
	default:
		for _, match := range scriptImport.FindAllStringSubmatch(text, -1) {
			if list := used(match[2], names); list != "" {
				imports = append(imports, match[1]+"{ "+list+" }"+match[4])
			} else if used(match[3], names) != "" {
				imports = append(imports, match[0])
			}
		}
	}
	if len(imports) == 0 {
		return code
	}
	return strings.Join(imports, "\n") + "\n\n" + code
}

// goImports returns the lines of an import declaration for the packages that code uses, and for those imported for their side effects.
func goImports(text, code string) []string {
	var specs []string
	for _, match := range goImport.FindAllStringSubmatch(text, -1) {
		if match[2] == "_" || mentions(code, cmp.Or(match[2], match[3]), `\.`) {
			specs = append(specs, match[1])
		}
	}
	switch len(specs) {
	case 0:
		return nil
	case 1:
		return []string{"import " + specs[0]}
	}
	return []string{"import (", "\t" + strings.Join(specs, "\n\t"), ")"}
}

// used returns the items of a list such as "a, b as c, type D" whose names occur in code.
func used(list, code string) string {
	var items []string
	for item := range strings.SplitSeq(list, ",") {
		words := strings.Fields(item)
		if len(words) > 0 && mentions(code, words[len(words)-1], `\b`) {
			items = append(items, strings.Join(words, " "))
		}
	}
	return strings.Join(items, ", ")
}

// mentions reports whether code has the name followed by the pattern after. The name of a field or method does not count.
func mentions(code, name, after string) bool {
	return regexp.MustCompile(`(^|[^\w.]|\.\.\.)` + regexp.QuoteMeta(name) + after).MatchString(code)
}
