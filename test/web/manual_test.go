//go:build manual

package web

import (
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/chromedp/chromedp"

	"github.com/rowlock/rowlock/internal/manual"
)

// openManual serves the site that was built from root, and opens one of its pages.
func openManual(t *testing.T, root, page string) *browser {
	t.Helper()
	server := httptest.NewServer(http.FileServer(http.Dir(filepath.Join(root, "bin", "docs"))))
	t.Cleanup(server.Close)
	b := open(t)
	b.do(t, chromedp.Navigate(server.URL+page))
	b.until(t, "the page's scripts", `document.querySelector("#app")?.__vue_app__`)
	return b
}

// buildManual builds a site from the given files instead of the repository. It returns their directory and the output of the build.
func buildManual(t *testing.T, files map[string]string) (root, output string, err error) {
	t.Helper()
	root = t.TempDir()
	for name, text := range files {
		must(t, os.MkdirAll(filepath.Dir(filepath.Join(root, name)), 0o700))
		must(t, os.WriteFile(filepath.Join(root, name), []byte(text), 0o600))
	}
	cmd := exec.CommandContext(t.Context(), "node_modules/.bin/vitepress", "build")
	cmd.Dir, cmd.Env = filepath.Join("..", "..", "docs", "site"), append(os.Environ(), "ROWLOCK_TEST_MANUAL="+root)
	out, err := cmd.CombinedOutput()
	return root, string(out), err
}

// attributes returns an attribute of each element that a selector matches.
func attributes(t *testing.T, b *browser, selector, name string) []string {
	t.Helper()
	return ask[[]string](t, b, `[...document.querySelectorAll(`+quote(selector)+`)].map((e) => e.getAttribute(`+quote(name)+`))`)
}

// TestManualSearch searches the site that `make docs` built, and follows a result that must be among the first five.
func TestManualSearch(t *testing.T) {
	b := openManual(t, filepath.Join("..", ".."), "/")
	for _, search := range []struct{ words, want string }{
		{"retry", "/docs/guides/retries.html#retry-a-failed-task"},
		{"timeout", "/docs/guides/timeouts.html#set-a-timeout"},
		{"unique job", "/docs/guides/unique.html#unique-tasks-prevent-duplicates"},
		{"cancel task", "/docs/guides/cancel.html#cancel-a-task"},
		{"grow the volume", "/docs/runbook/disk-full.html#grow-the-volume"},
		{"start scripts", "/sdk/python/docs/workers.html#start-scripts"},
		{"ROWLOCK_VACUUM_RATE", "/docs/configuration.html#server-memory-and-disk"},
		{"rolling upgrade", "/docs/guides/servers.html#upgrade"},
		{"sidekiq", "/docs/comparison.html#comparison-with-other-systems"},
		{"password", "/docs/guides/tokens.html#control-access-with-tokens"},
		{"memory leak", "/docs/guides/workers.html#contain-a-memory-leak"},
		{"labels", "/docs/guides/producers.html#add-labels"},
		{"how do I take a backup", "/docs/guides/backup.html#back-up-a-cluster"},          // stop words
		{"bounding queues", "/docs/guides/queues.html#bound-a-queue"},                     // stems
		{"queue depth xyzzyplugh", "/docs/guides/queues.html#count-the-tasks-in-a-queue"}, // a word that the manual lacks
		{"before you upgrade", "/CHANGELOG.html#before-you-upgrade"},                      // the newest version
	} {
		b.click(t, "Search")
		b.until(t, "the search field", `document.activeElement.id === "localsearch-input"`)
		b.press(t, search.words)
		result := `[...document.querySelectorAll(".result")].slice(0, 5).find((e) => e.getAttribute("href") === ` + quote(search.want) + `)`
		b.until(t, search.want+" with an excerpt among the first five results for "+search.words, result+`?.querySelector(".excerpt")`)
		b.picture(t, "manual-search")
		b.clickOn(t, search.want, result)
		b.until(t, "the section "+search.want, `location.pathname + location.hash === `+quote(search.want)+
			` && document.getElementById(location.hash.slice(1))?.getBoundingClientRect().top < innerHeight`)
	}
	b.picture(t, "manual-page")
	b.click(t, "Search")
	b.until(t, "the search field", `document.activeElement.id === "localsearch-input"`)
	b.press(t, "xyzzyplugh")
	b.see(t, "No results for")

	foreign := ask[[]string](t, b, `performance.getEntriesByType("resource").map((e) => e.name).filter((url) => !url.startsWith(origin))`)
	if len(foreign) > 0 {
		t.Errorf("got requests to %v, want none to other hosts", foreign)
	}
	b.quiet(t)
}

func TestManualSearchOmitsInternals(t *testing.T) {
	b := openManual(t, filepath.Join("..", ".."), "/")
	b.click(t, "Search")
	b.until(t, "the search field", `document.activeElement.id === "localsearch-input"`)
	b.press(t, "consequences of state machine rules")
	b.until(t, "results", `document.querySelector(".result")`)
	for _, link := range attributes(t, b, ".result", "href") {
		if strings.Contains(link, "/adr/") || strings.Contains(link, "INTERNALS") {
			t.Errorf("got the result %s, want only pages for users", link)
		}
	}
}

func TestManualKeepsTheChosenLanguage(t *testing.T) {
	b := openManual(t, filepath.Join("..", ".."), "/docs/guides/retries.html")
	const shown = `[...new Set([...document.querySelectorAll(".vp-code-group .active .lang")].map((e) => e.textContent))].join()`
	b.until(t, "only Go", shown+` === "go"`)
	b.clickOn(t, "the Python tab", `document.querySelector(".tabs label:nth-of-type(2)")`)
	b.until(t, "only Python", shown+` === "python"`)
	b.picture(t, "manual-tabs")
	b.clickOn(t, "the next guide", `document.querySelector("main a[href*=timeouts]")`)
	b.until(t, "only Python in the next guide", `document.getElementById("set-a-timeout") && `+shown+` === "python"`)
	b.quiet(t)
}

func TestManualReferenceTablesFit(t *testing.T) {
	b := openManual(t, filepath.Join("..", ".."), "/")
	origin := ask[string](t, b, "origin")
	for _, page := range []string{"configuration", "METRICS", "reference/commands", "reference/task-options", "api/routes"} {
		b.do(t, chromedp.EmulateViewport(1280, 900), chromedp.Navigate(origin+"/docs/"+page+".html"))
		b.until(t, "a table", `document.querySelector("main table")`)
		b.picture(t, "manual-"+filepath.Base(page))
		hidden := ask[int](t, b, `Math.max(...[...document.querySelectorAll("main table")].map((e) => e.scrollWidth - e.clientWidth))`)
		if hidden > 0 {
			t.Errorf("%s: got a table with %d hidden pixels, want none", page, hidden)
		}
	}
}

// TestManualCodeFitsItsColumn puts the content of every page, with all its tabs shown, into the column of one guide. That takes a fraction
// of the time of visiting the pages.
func TestManualCodeFitsItsColumn(t *testing.T) {
	b := openManual(t, filepath.Join("..", ".."), "/docs/guides/retries.html")
	for _, l := range []look{{"laptop", 1280, 900, false}, looks[2]} {
		b.as(t, l)
		blocks := 0
		for _, page := range attributes(t, b, ".VPSidebar a, .VPNavBarMenu a[href^='/']", "href") {
			hidden := ask[[]int](t, b, `fetch(`+quote(page)+`).then((r) => r.text()).then((html) => {
				const column = document.querySelector("main .vp-doc");
				column.replaceChildren(new DOMParser().parseFromString(html, "text/html").querySelector("main .vp-doc > div"));
				for (const tab of column.querySelectorAll(".blocks > div")) tab.classList.add("active");
				return [...column.querySelectorAll(":not(.language-diagram) > pre")].map((e) =>
					Math.max(e.scrollWidth - e.clientWidth, Math.floor(e.getBoundingClientRect().right) - `+strconv.FormatInt(l.width, 10)+`));
			})`)
			blocks += len(hidden)
			if len(hidden) > 0 && slices.Max(hidden) > 0 {
				t.Errorf("%s on a %s: got code with %d hidden pixels, want none", page, l.name, slices.Max(hidden))
			}
		}
		if blocks < 500 {
			t.Errorf("got %d blocks of code, want at least 500", blocks)
		}
	}
}

func TestManualLandingPage(t *testing.T) {
	b := openManual(t, filepath.Join("..", ".."), "/")
	b.until(t, "a task on the first screen", `document.querySelector(".hero pre")?.getBoundingClientRect().bottom < innerHeight`)
	b.until(t, "the picture", `document.querySelector(".vp-doc img").naturalWidth > 0`)
	b.see(t, "build them from a clone")
	for _, l := range looks {
		b.as(t, l)
		b.fits(t, l)
		b.picture(t, "manual-home-"+l.name)
	}
	b.click(t, "Run your first task")
	b.see(t, "Quickstart: your first task")
	b.quiet(t)
}

func TestManualLabelsFitOnOneLine(t *testing.T) {
	b := openManual(t, filepath.Join("..", ".."), "/docs/")
	long := ask[[]string](t, b, `(() => {
		for (const group of document.querySelectorAll(".VPSidebar .collapsed")) group.classList.remove("collapsed");
		const lines = (e) => { const r = new Range(); r.selectNodeContents(e); return r.getClientRects().length };
		return [...document.querySelectorAll(".VPSidebar .text")].filter((e) => lines(e) !== 1).map((e) => e.textContent);
	})()`)
	if len(long) > 0 {
		t.Errorf("got the labels %q, want each on one line: shorten the links in docs/README.md", long)
	}
}

func TestManualNavigationHasEveryPage(t *testing.T) {
	root := filepath.Join("..", "..")
	links := attributes(t, openManual(t, root, "/docs/"), ".VPSidebar a, .VPNavBarMenu a", "href")
	for _, pattern := range []string{"docs/*.md", "docs/*/*.md", "sdk/*/README.md", "sdk/*/docs/*.md"} {
		pages, err := filepath.Glob(filepath.Join(root, pattern))
		if err != nil || len(pages) == 0 {
			t.Fatalf("%s: got %d pages and error %v", pattern, len(pages), err)
		}
		for _, page := range pages {
			dir := filepath.Base(filepath.Dir(page))
			if dir == "site" || dir == "adr" { // the landing page, and the design decisions
				continue
			}
			if want := strings.NewReplacer(root, "", "README.md", "", ".md", ".html").Replace(page); !slices.Contains(links, want) {
				t.Errorf("the navigation lacks %s: link to it in docs/README.md or in the README.md of its directory", want)
			}
		}
	}
}

func TestManualKeepsTextAnchorsAndLinks(t *testing.T) {
	lines := []string{"Use {{nominal_time}}, `{{run}}` and <ID> as in {a=b}", "<NAME> starts this line"}
	root, output, err := buildManual(t, map[string]string{
		"docs/README.md": "# Contents\n\n## Guides\n\n[a page](page.md)\n",
		"docs/page.md": "# Page\n\n<!-- setup: true -->\n\n" + strings.Join(lines, "\n\n") + "\n\n## 0.6.0: a member's `--data_dir`\n\n" +
			"[up](README.md#guides), [here](#060-a-members---data_dir) and [code](../main.go#L1)\n",
		"main.go": "package main\n",
	})
	if err != nil {
		t.Fatalf("%v\n%s", err, output)
	}
	b := openManual(t, root, "/docs/page.html")
	for _, line := range lines {
		b.see(t, strings.ReplaceAll(line, "`", ""))
	}
	b.gone(t, "setup")
	want := []string{"/docs/#guides", "#060-a-members---data_dir", strings.TrimSuffix(manual.Root, "docs/") + "main.go#L1"}
	if got := attributes(t, b, "main p a", "href"); !slices.Equal(got, want) {
		t.Errorf("got the links %q, want %q", got, want)
	}
	b.quiet(t)
}

func TestManualIsServedAsMarkdown(t *testing.T) {
	root, output, err := buildManual(t, map[string]string{
		"README.md":      "# Overview\n",
		"docs/README.md": "# Contents\n\n## Q & A\n\n[a page](page.md)\n\n## Internals\n\n[design](design.md)\n",
		"docs/page.md":   "# The `run` page\n\nIt has [code](../main.go#L1)\nand [a link](design.md). This is the rest.\n",
		"docs/design.md": "# Design\n\n<!-- setup:\nrm a\n\nrm b\n-->\n\n## Parts\n\nOne\n<!-- exit: 1 -->\n<!-- check: true -->\nTwo\n\n" +
			"```html\n<!-- an example -->\n```\n",
		"main.go": "package main\n",
	})
	if err != nil {
		t.Fatalf("%v\n%s", err, output)
	}

	repository := strings.TrimSuffix(manual.Root, "docs/")
	for file, want := range map[string]string{
		"README.md":      "# Overview\n",
		"docs/page.md":   "It has [code](" + repository + "main.go#L1)\nand [a link](design.md).",
		"docs/design.md": "# Design\n\n## Parts\n\nOne\n\nTwo\n\n```html\n<!-- an example -->\n```\n",
		"docs/page.html": `<link rel="alternate" type="text/markdown" href="/docs/page.md">`,
		"llms.txt": "\n\n## Q & A\n\n- [The `run` page](/docs/page.md): It has code and a link.\n\n" +
			"## Optional\n\n- [Design](/docs/design.md): Sections: Parts\n",
	} {
		got, err := os.ReadFile(filepath.Join(root, "bin", "docs", file))
		if err != nil || !strings.Contains(string(got), want) {
			t.Errorf("%s: got %q and error %v, want it to contain %q", file, got, err, want)
		}
	}
}

// TestManualIndexHasTheNavigation checks llms.txt of the site that `make docs` built.
func TestManualIndexHasTheNavigation(t *testing.T) {
	root := filepath.Join("..", "..")
	site := filepath.Join(root, "bin", "docs")
	index, err := os.ReadFile(filepath.Join(site, "llms.txt"))
	must(t, err)

	links := attributes(t, openManual(t, root, "/docs/"), ".VPSidebar a", "href")
	if len(links) == 0 {
		t.Fatal("the navigation is empty")
	}
	for _, link := range links {
		page := strings.TrimSuffix(link, ".html") + ".md"
		if strings.HasSuffix(link, "/") {
			page = link + "README.md"
		}
		if !strings.Contains(string(index), "]("+page+"): ") {
			t.Errorf("llms.txt lacks %s or its description", page)
		}
		if _, err := os.Stat(filepath.Join(site, page)); err != nil {
			t.Error(err)
		}
	}
}

func TestManualBuildFailsOnBrokenLink(t *testing.T) {
	for _, link := range []string{"missing.go", "README.md#missing"} {
		_, output, err := buildManual(t, map[string]string{
			"docs/README.md": "# Contents\n\n## Guides\n\n[a page](page.md)\n",
			"docs/page.md":   "# Page\n\n[link](" + link + ")\n",
		})
		if err == nil || !strings.Contains(output, "docs/page.md: broken link to ") {
			t.Errorf("%s: got error %v, want a broken link in docs/page.md\n%s", link, err, output)
		}
	}
}
