package exec

import (
	"os"
	"path/filepath"
	"strings"
)

// program returns the path with which the command begins. It returns "" if the command begins with
// anything else, such as a name that is looked up in PATH.
func (c Config) program() string {
	word := strings.TrimLeft(c.Command, " \t\n")
	if end := strings.IndexAny(word, " \t\n;&|<>()"); end >= 0 {
		word = word[:end]
	}
	// A PATH lookup, or a word that the shell interprets.
	if !strings.Contains(word, "/") || strings.ContainsAny(word, "\"'`$\\*?[]{}~=#!") {
		return ""
	}
	if !filepath.IsAbs(word) {
		word = filepath.Join(c.Dir, word)
	}
	return word
}

// missing returns the reason that the command's program cannot run, or "" if no problem is known.
func (c Config) missing() string {
	path := c.program()
	if path == "" {
		return ""
	}
	switch info, err := os.Stat(path); {
	case os.IsNotExist(err):
		return "it doesn't exist"
	case err != nil:
		return ""
	case info.IsDir():
		return "it is a directory"
	case info.Mode()&0o111 == 0:
		return "it isn't executable: run chmod +x on it"
	}
	return ""
}

// carriageReturn reports whether the program's #! line ends with a carriage return. The system then
// cannot find the interpreter, and the shell misleadingly reports that the program itself does not
// exist.
func (c Config) carriageReturn() bool {
	path := c.program()
	if path == "" {
		return false
	}
	const longest = 256 // the length of the #! line that Linux reads
	start, err := readStart(path, longest)
	line, _, whole := strings.Cut(start, "\n")
	return err == nil && whole && strings.HasPrefix(line, "#!") && strings.HasSuffix(line, "\r")
}
