package web

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/chromedp/cdproto/emulation"
	"github.com/chromedp/cdproto/input"
	"github.com/chromedp/cdproto/page"
	"github.com/chromedp/chromedp"

	"github.com/rowlock/rowlock/internal/test/cluster"
)

// browser is a headless Chromium with one tab.
type browser struct {
	ctx context.Context // the tab's context
	axe string          // the source of axe-core

	mu       sync.Mutex // guards reported
	reported []string   // console errors and unexpected JavaScript dialogs
}

// findChromium returns the browser's path. If it is missing, the test is skipped, or fails in CI.
func findChromium(t *testing.T) string {
	t.Helper()
	for _, name := range []string{os.Getenv("CHROMIUM"), "chromium", "chromium-browser", "google-chrome"} {
		if path, err := exec.LookPath(name); name != "" && err == nil {
			return path
		}
	}
	if os.Getenv("CI") != "" {
		t.Fatal("there is no Chromium: make web-test installs it")
	}
	t.Skip("there is no Chromium (Debian: apt-get install chromium)")
	return ""
}

// trackNavigation sets window.navigating from a change of the URL's fragment until the page is told of it. On a busy machine, Chromium
// shows the old page under the new URL for several frames.
const trackNavigation = `navigation.addEventListener("navigate", (e) => { window.navigating ||= e.hashChange });
	addEventListener("hashchange", () => { window.navigating = false })`

func open(t *testing.T, flags ...chromedp.ExecAllocatorOption) *browser {
	t.Helper()
	source, err := os.ReadFile(filepath.Join("..", "..", "web", "node_modules", "axe-core", "axe.min.js"))
	if err != nil {
		t.Fatalf("%v (make web-test installs it)", err)
	}
	// The profile is in chromedp's own directory. Chromium's children outlive it and write there, which would fail t.TempDir's cleanup.
	// The first start on a machine reads Chromium from disk and builds the font cache, so it can take long.
	options := append(slices.Clone(chromedp.DefaultExecAllocatorOptions[:]),
		chromedp.ExecPath(findChromium(t)), chromedp.StartTimeout(3*waitTimeout), chromedp.WindowSize(1440, 900),
		chromedp.Flag("disable-quic", true), chromedp.Flag("disable-component-update", true), chromedp.Flag("force-color-profile", "srgb"))
	options = append(options, flags...)
	if os.Geteuid() == 0 { // Chromium's sandbox refuses root
		options = append(options, chromedp.NoSandbox)
	}
	allocator, stop := chromedp.NewExecAllocator(context.Background(), options...)
	t.Cleanup(stop)
	tab, closeTab := chromedp.NewContext(allocator)
	t.Cleanup(closeTab)
	b := &browser{ctx: tab, axe: string(source)}
	must(t, chromedp.Do(tab)) // starts the browser, which ends with the test
	_, err = chromedp.Call(tab, page.AddScriptToEvaluateOnNewDocument, page.AddScriptToEvaluateOnNewDocumentParams{Source: trackNavigation})
	must(t, err)
	messages, dialogs := chromedp.Console(tab), chromedp.Events(tab, page.JavascriptDialogOpening)
	var listeners sync.WaitGroup
	t.Cleanup(listeners.Wait)
	t.Cleanup(closeTab)
	listeners.Go(func() {
		for m, err := range messages {
			if err == nil && (m.Type == chromedp.ConsoleError || m.Type == chromedp.ConsoleWarning || m.IsException()) {
				b.note(m.String() + " " + m.URL)
			}
		}
	})
	listeners.Go(func() {
		for e, err := range dialogs {
			if err == nil {
				b.note("stored text ran as a script: " + e.Message)
				// An open dialog blocks the page.
				_, _ = chromedp.Call(tab, page.HandleJavaScriptDialog, page.HandleJavaScriptDialogParams{})
			}
		}
	})
	return b
}

func (b *browser) note(text string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.reported = append(b.reported, text)
}

// leftStream is the error that Chromium may report when the page abandons a stream.
const leftStream = "ERR_INCOMPLETE_CHUNKED_ENCODING"

// quiet fails the test for each report since the last call that contains none of the expected texts.
func (b *browser) quiet(t *testing.T, expected ...string) {
	t.Helper()
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, text := range b.reported {
		left := strings.Contains(text, leftStream) && strings.HasSuffix(text, "/v1/live")
		if !left && !slices.ContainsFunc(expected, func(e string) bool { return strings.Contains(text, e) }) {
			t.Error(text)
		}
	}
	b.reported = nil
}

func (b *browser) do(t *testing.T, steps ...chromedp.Action[chromedp.Void]) {
	t.Helper()
	ctx, cancel := context.WithTimeout(b.ctx, waitTimeout)
	defer cancel()
	if err := chromedp.Do(ctx, steps...); err != nil {
		t.Fatalf("%v\n%s", err, b.text())
	}
}

// ask evaluates JavaScript on the page.
func ask[T any](t *testing.T, b *browser, expression string) T {
	t.Helper()
	ctx, cancel := context.WithTimeout(b.ctx, waitTimeout)
	defer cancel()
	answer, err := chromedp.Run(ctx, chromedp.Evaluate[T](expression, chromedp.EvalAwaitPromise))
	if err != nil {
		t.Fatalf("%s: %v", expression[:min(len(expression), 200)], err)
	}
	return answer
}

// text returns the page's URL and text, for failure messages.
func (b *browser) text() string {
	ctx, cancel := context.WithTimeout(b.ctx, 5*time.Second)
	defer cancel()
	text, err := chromedp.Run(ctx, chromedp.Evaluate[string](`location.href + "\n" + document.body.innerText`))
	if err != nil {
		return err.Error()
	}
	return text
}

// until waits for a JavaScript expression to be true on the page that the URL names.
func (b *browser) until(t *testing.T, what, expression string) {
	t.Helper()
	holds := func(context.Context) (bool, error) {
		return ask[bool](t, b, "!window.navigating && Boolean("+expression+")"), nil
	}
	if err := cluster.Until(t.Context(), waitTimeout, holds); err != nil {
		t.Fatalf("waiting for %q: %v\n%s", what, err, b.text())
	}
}

func quote(text string) string {
	out, _ := json.Marshal(text) // marshaling a string cannot fail
	return string(out)
}

// see waits for text on the page.
func (b *browser) see(t *testing.T, text string) {
	t.Helper()
	b.until(t, "to see "+text, "document.body?.innerText.includes("+quote(text)+")")
}

// gone waits until text isn't on the page any more.
func (b *browser) gone(t *testing.T, text string) {
	t.Helper()
	b.until(t, "without "+text, "document.body && !document.body.innerText.includes("+quote(text)+")")
}

// visit navigates to a URL fragment and waits for the page's data.
func (b *browser) visit(t *testing.T, place string) {
	t.Helper()
	ask[chromedp.Void](t, b, "void (location.hash = "+quote(place)+")")
	b.ready(t)
}

func (b *browser) ready(t *testing.T) {
	t.Helper()
	b.until(t, "a page with its data", `document.querySelector("main h1, main .empty") && !document.querySelector("[aria-busy=true], .waiting")`)
}

// click clicks the button, link or option with the given name or, failing that, name prefix. If a dialog is open, it searches only the
// dialog.
func (b *browser) click(t *testing.T, name string) {
	t.Helper()
	b.clickOn(t, name, `(() => {
		const within = document.querySelector("dialog[open]") ?? document;
		const all = [...within.querySelectorAll("button, a, label, [role=option]")].filter((e) => !e.disabled && e.checkVisibility());
		const named = (e) => (e.getAttribute("aria-label") ?? e.innerText ?? e.textContent).trim();
		return all.find((e) => named(e) === `+quote(name)+`) ?? all.find((e) => named(e).startsWith(`+quote(name)+`));
	})()`)
}

// confirm presses a button of the dialog that opens.
func (b *browser) confirm(t *testing.T, name string) {
	t.Helper()
	b.until(t, "a dialog", `document.querySelector("dialog[open]")`)
	b.click(t, name)
}

// clickOn waits for the element that the expression find returns, and clicks it with the mouse.
func (b *browser) clickOn(t *testing.T, what, find string) {
	t.Helper()
	b.until(t, "to find "+what, find)
	for b.clickMissed(t, find) {
		b.until(t, "to find "+what+" again", find)
	}
}

// clickMissed clicks an element once, and reports whether the click missed. That happens if a live update moves the element after its
// position was measured, before or while the button is down. A missed click is suppressed.
func (b *browser) clickMissed(t *testing.T, find string) bool {
	t.Helper()
	at := ask[[]float64](t, b, `(async () => {
		const box = (e) => e.getClientRects()[0] ?? e.getBoundingClientRect(); // of the first line, if a link wraps
		const center = (e) => e?.isConnected ? ((r) => [r.x + r.width / 2, r.y + r.height / 2])(box(e)) : [];
		for (let last = []; ; await new Promise(requestAnimationFrame)) { // until it stands still
			const found = `+find+`;
			found?.scrollIntoView({block: "center", behavior: "instant"});
			const now = center(found);
			if (found && String(now) === String(last)) {
				window.guard = new AbortController();
				for (const type of ["pointerdown", "mousedown", "pointerup", "mouseup", "click"]) addEventListener(type, (e) => {
					const movedAway = !found.contains(e.target) && String(center(found)) !== String(now);
					if (type === "pointerdown") guard.missed = movedAway;
					if (type === "pointerup" && movedAway && found.checkVisibility()) guard.missed = true;
					if (guard.missed) e.preventDefault(), e.stopImmediatePropagation();
				}, {capture: true, signal: guard.signal});
				return now;
			}
			last = now;
		}
	})()`)
	b.do(t, chromedp.MouseClickXY(at[0], at[1]))
	return ask[bool](t, b, `window.guard?.abort(), Boolean(window.guard?.missed)`)
}

func (b *browser) press(t *testing.T, keys string, modifiers ...chromedp.KeyOption) {
	t.Helper()
	b.do(t, chromedp.KeyEvent(keys, modifiers...))
}

// slash presses the slash key with real key events, so that the page can intercept it as a shortcut.
func (b *browser) slash(t *testing.T) {
	t.Helper()
	for _, kind := range []input.DispatchKeyEventType{input.DispatchKeyEventTypeKeyDown, input.DispatchKeyEventTypeKeyUp} {
		_, err := chromedp.Call(b.ctx, input.DispatchKeyEvent, input.DispatchKeyEventParams{Type: kind, Key: "/", Text: "/", Code: "Slash"})
		must(t, err)
	}
}

// fill replaces the contents of the field with the given label.
func (b *browser) fill(t *testing.T, label, text string) {
	t.Helper()
	b.until(t, "a field "+label, `(() => {
		const found = [...document.querySelectorAll("label.field")].find((l) => l.firstElementChild.textContent === `+quote(label)+`)?.querySelector("input, textarea");
		found?.focus();
		found?.select();
		return found;
	})()`)
	b.do(t, chromedp.KeyEvent(text))
}

// violation is an accessibility problem that axe-core found.
type violation struct {
	ID     string `json:"id"`
	Impact string `json:"impact"`
	Help   string `json:"help"`
	Nodes  []struct {
		HTML    string `json:"html"`
		Summary string `json:"failureSummary"`
	} `json:"nodes"`
}

// accessible fails the test for each violation that axe-core rates as serious.
func (b *browser) accessible(t *testing.T) {
	t.Helper()
	if !ask[bool](t, b, `typeof axe !== "undefined"`) {
		ask[chromedp.Void](t, b, b.axe+"; void 0")
	}
	// The dark theme changes only colors, so the other rules are not run again. An element that is fading in has less contrast.
	ask[chromedp.Void](t, b, `void (window.axeOptions = {resultTypes: ["violations"],
		...(matchMedia("(prefers-color-scheme: dark)").matches && {runOnly: ["color-contrast"]})})`)
	found := ask[[]violation](t, b, `Promise.allSettled(document.getAnimations().filter((a) => a.effect.getComputedTiming().endTime !== Infinity)
		.map((a) => a.finished)).then(() => axe.run(document, axeOptions)).then((r) => r.violations.map((v) => ({
		id: v.id, impact: v.impact, help: v.help, nodes: v.nodes.slice(0, 3).map((n) => ({html: n.html, failureSummary: n.failureSummary}))})))`)
	for _, v := range found {
		if v.Impact == "serious" || v.Impact == "critical" {
			t.Errorf("%s (%s): %s", v.ID, v.Impact, v.Help)
			for _, n := range v.Nodes {
				t.Logf("  %s\n  %s", n.HTML, n.Summary)
			}
		}
	}
}

// look is a window size and color scheme.
type look struct {
	name          string
	width, height int64
	dark          bool
}

var looks = []look{{"light", 1440, 900, false}, {"dark", 1440, 900, true}, {"phone", 390, 844, false}}

func (b *browser) as(t *testing.T, l look) {
	t.Helper()
	scheme := "light"
	if l.dark {
		scheme = "dark"
	}
	_, err := chromedp.Call(b.ctx, emulation.SetDeviceMetricsOverride,
		emulation.SetDeviceMetricsOverrideParams{Width: l.width, Height: l.height, DeviceScaleFactor: 1, Mobile: l.width < 760})
	must(t, err)
	_, err = chromedp.Call(b.ctx, emulation.SetEmulatedMedia, emulation.SetEmulatedMediaParams{Features: []*emulation.MediaFeature{
		{Name: "prefers-color-scheme", Value: scheme}, {Name: "prefers-reduced-motion", Value: "reduce"},
	}})
	must(t, err)
}

// fits fails the test if the page is wider than the window. It does not use innerWidth, because a phone zooms out and reports the page's
// width there.
func (b *browser) fits(t *testing.T, l look) {
	t.Helper()
	b.until(t, "no text beyond the window's edge", fmt.Sprintf("document.documentElement.scrollWidth <= %d", l.width))
}

// picture saves a screenshot if ROWLOCK_TEST_PICTURES names a directory.
func (b *browser) picture(t *testing.T, name string) {
	t.Helper()
	dir := os.Getenv("ROWLOCK_TEST_PICTURES")
	if dir == "" {
		return
	}
	image, err := chromedp.Run(b.ctx, chromedp.CaptureScreenshot())
	must(t, err)
	must(t, os.WriteFile(filepath.Join(dir, name+".png"), image, 0o600))
}
