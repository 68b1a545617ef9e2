package doctor

import (
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"

	"github.com/rowlock/rowlock/internal/base/advice"
	"github.com/rowlock/rowlock/internal/render"
)

// maxSearched is the number of bytes of each file that are searched for secrets.
const maxSearched = 1 << 20

// secretPattern matches access tokens, payload keys and age identities. Its only group captures the
// ID of a token.
var secretPattern = regexp.MustCompile(`rowlock_([a-z2-7]{10})_[a-z2-7]{52}|rowlock-payload-key-[A-Za-z0-9_-]{43}|AGE-SECRET-KEY-1[0-9A-Z]{58}`)

// leaks searches the world-readable files in d.Search, such as service settings and shell profiles,
// for tokens and keys.
func (d *Doctor) leaks() {
	searched := 0
	before := len(d.Findings)
	for _, pattern := range d.Search {
		places, err := filepath.Glob(pattern)
		if err != nil {
			d.add(Bad, "leak", pattern, "specify a file or directory", "%s", err)
			continue
		}
		for _, place := range places {
			_ = filepath.WalkDir(place, func(path string, e fs.DirEntry, err error) error { // Unreadable paths are not public.
				if err != nil || searched > maxWalked {
					return filepath.SkipDir
				}
				if info, err := os.Stat(path); err == nil && info.Mode().IsRegular() {
					searched++
					d.searchFile(path)
				}
				return nil
			})
		}
	}
	if len(d.Findings) == before && searched > 0 {
		d.good("leak", "this machine", "no world-readable token or key in %s", render.Count(searched, "file"))
	}
}

// searchFile adds a finding for each secret in a file, if the file is world-readable.
func (d *Doctor) searchFile(path string) {
	if Exposed(path) == "" {
		return
	}
	f, err := os.Open(path)
	if err != nil {
		return
	}
	defer f.Close()
	text, err := io.ReadAll(io.LimitReader(f, maxSearched))
	if err != nil {
		return
	}
	for _, found := range secretPattern.FindAllSubmatch(text, -1) {
		id := string(found[1])
		switch owner := d.tokenNames[id]; {
		case id == "":
			d.add(Bad, "leak", path, "chmod o= "+advice.ShellWord(path)+", and replace the key", "the file is world-readable and contains a private key")
		case owner != "":
			d.add(Bad, "leak", path, "chmod o= "+advice.ShellWord(path)+", then: rowlock token rotate "+advice.ShellWord(owner)+" --overlap 1h --out FILE", "the file is "+
				"world-readable and contains the token %s of %s", id, owner)
		default:
			d.add(Bad, "leak", path, "chmod o= "+advice.ShellWord(path)+", and replace the token", "the file is world-readable and contains the token %s", id)
		}
	}
}
