package cli

import (
	"maps"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/rowlock/rowlock/input"
)

// settingAnnotation marks a flag as a setting. A setting describes where and how the program runs,
// and can also come from the environment (ROWLOCK_…) or the config file.
//
// Other flags, such as a task's kind, apply to one invocation and come only from the command line.
// A worker runs programs with ROWLOCK_KIND and ROWLOCK_QUEUE set, and those values must not affect
// a 'rowlock enqueue' that such a program calls.
const settingAnnotation = "rowlock_setting"

const envPrefix = "ROWLOCK_"

// Settings marks the named flags as settings, and adds their environment variables to their help
// text.
func Settings(flags *pflag.FlagSet, names ...string) {
	for _, name := range names {
		flag := flags.Lookup(name)
		if flag == nil {
			panic("settings: no flag " + name)
		}
		if flag.Annotations == nil {
			flag.Annotations = map[string][]string{}
		}
		flag.Annotations[settingAnnotation] = []string{"true"}
		flag.Usage += " (env " + EnvName(name) + ")"
	}
}

// IsSetting reports whether a flag may also come from the environment and the config file.
func IsSetting(flag *pflag.Flag) bool { return flag.Annotations[settingAnnotation] != nil }

// EnvName returns the name of the environment variable for a flag.
func EnvName(flag string) string {
	return envPrefix + strings.ToUpper(strings.ReplaceAll(flag, "-", "_"))
}

// flagName converts an environment variable or a config file key to a flag name. Config file keys
// can use either spelling.
func flagName(key string) string {
	return strings.ToLower(strings.ReplaceAll(strings.TrimPrefix(key, envPrefix), "_", "-"))
}

// ResolveSettings sets each of cmd's settings that is not on the command line from the environment
// or, failing that, from the config file. Commands therefore only need to read their flags.
func (p *Program) ResolveSettings(cmd *cobra.Command) error {
	fromEnv := p.environment()
	path, err := cmd.Flags().GetString("config")
	if err != nil {
		return err
	}
	if path == "" {
		path = input.Trim(fromEnv["config"].text)
	}
	fromFile, err := ReadConfigFile(path, KnownSettings(cmd.Root()), p.KnownSettings)
	if err != nil {
		return err
	}
	var problem error
	cmd.Flags().VisitAll(func(flag *pflag.Flag) {
		if problem != nil || flag.Changed || !IsSetting(flag) {
			return
		}
		value, ok := fromEnv[flag.Name]
		if !ok {
			value, ok = fromFile[flag.Name]
		}
		if !ok {
			return
		}
		if err := flag.Value.Set(value.text); err != nil {
			problem = WrongValue(value.source, value.text, err)
		}
		flag.Changed = true
	})
	return problem
}

// environment returns the non-empty ROWLOCK_ variables by flag name. Unknown
// variables are ignored rather than rejected, because Kubernetes, for example, sets
// ROWLOCK_SERVICE_HOST for a service named rowlock.
func (p *Program) environment() map[string]Setting {
	values := map[string]Setting{}
	for _, variable := range p.Env {
		key, value, _ := strings.Cut(variable, "=")
		name := flagName(key)
		if input.Trim(value) != "" && EnvName(name) == key {
			values[name] = Setting{text: value, source: key}
		}
	}
	return values
}

// KnownSettings returns the sorted setting names of the commands below root, because several commands can
// share a config file or an environment.
func KnownSettings(root *cobra.Command) []string {
	names := map[string]bool{"config": true}
	add := func(flag *pflag.Flag) {
		if IsSetting(flag) {
			names[flag.Name] = true
		}
	}
	var walk func(*cobra.Command)
	walk = func(cmd *cobra.Command) {
		cmd.LocalFlags().VisitAll(add)
		for _, sub := range cmd.Commands() {
			walk(sub)
		}
	}
	walk(root)
	return slices.Sorted(maps.Keys(names))
}
