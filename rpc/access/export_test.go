package access

// MethodRule exposes a rule to external tests.
type MethodRule struct {
	Action Action
	Scope  string
}

// Rules returns the rule of every method.
func Rules() map[string]MethodRule {
	out := map[string]MethodRule{}
	for name, r := range rules {
		out[name] = MethodRule{r.action, [...]string{"refused", "named", "served", "listed", "somewhere", "everywhere", "membership", "carried", "anybody"}[r.scope]}
	}
	return out
}

// May reports whether a role has an action.
func (r Role) May(a Action) bool {
	for _, has := range actions[r] {
		if has == a {
			return true
		}
	}
	return false
}
