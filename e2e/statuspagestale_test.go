//go:build e2e

package e2e

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"lockstep/e2e/harness"
)

const (
	// promisedPatience is the time after which the manual promises "No response".
	promisedPatience = 5 * time.Second
	// noticeWithin leaves room for a busy machine. The exact limit is read from the script's requests.
	noticeWithin = 30 * time.Second

	neutralTitle = "orders-prod · Lockstep"
)

// The links of the charts have a fragment, and a browser does not reload a page for an address that differs only in its fragment.
func TestStatusPageWithoutJavaScriptNoticesAnOutage(t *testing.T) {
	c, w := pageCluster(t, harness.ClusterOpts{})
	c.WaitHealthy()
	w.visit("")
	w.waitText(".ranges", "5 min")
	var address string
	w.run(`return [...document.querySelectorAll(".ranges a")].find((a) => a.textContent === "5 min").href`, &address)

	w.cdp("Emulation.setScriptExecutionDisabled", map[string]any{"value": true}, nil)
	w.open(address)
	w.waitTitle("Healthy")

	w.kill(c.Node(2))
	w.kill(c.Node(3))
	w.waitTitle("Clients are not served")
}

// waitTitle runs no script in the page.
func (w *statusPage) waitTitle(verdict string) {
	w.t.Helper()
	harness.WaitFor(w.t, "the verdict "+verdict, noticeWithin, func(ctx context.Context) error {
		var title string
		if err := w.call(ctx, http.MethodGet, w.session+"/title", nil, &title); err != nil {
			return err
		}
		if !strings.HasPrefix(title, verdict) {
			return fmt.Errorf("the tab says %q", title)
		}
		return nil
	})
}

// standIn lets the reverse proxy respond with a page of its own.
type standIn struct {
	page    atomic.Value // a string; empty while the node responds
	reloads atomic.Int32
}

func (s *standIn) before(node http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch page, _ := s.page.Load().(string); {
		case page == "":
			node.ServeHTTP(w, r)
		case r.Header.Get("Sec-Fetch-Mode") == "navigate":
			// The browser keeps the old document, as it does while a reload hangs.
			s.reloads.Add(1)
			w.WriteHeader(http.StatusNoContent)
		default:
			_, _ = io.WriteString(w, page) // fails if the browser is gone
		}
	})
}

func (w *watchedPage) proxyShowsItsOwnPage() {
	w.proxy.page.Store("<!doctype html><title>Maintenance</title><p>Back soon.")
	w.waitNoResponse("a maintenance page", "Another page came in its place")
	w.pictures("maintenance")
	if w.proxy.reloads.Load() > 0 {
		w.t.Error("the page takes a maintenance page for an upgrade")
	}

	w.proxy.page.Store("")
	w.waitHealthy()
}

func (w *watchedPage) reloadDoesNotFinish() {
	w.proxy.page.Store(`<!doctype html><body data-build="next"><div id="live"></div>`)
	harness.WaitFor(w.t, "a second attempt to reload", noticeWithin, func(context.Context) error {
		if n := w.proxy.reloads.Load(); n < 2 {
			return fmt.Errorf("there were %d", n)
		}
		return nil
	})
	w.wantNoVerdict("during a reload", w.read())
	w.pictures("waiting")

	w.proxy.page.Store("")
	w.waitHealthy()
}

// pauseBeforeRequest moves the page's clock between two requests, and records what the page shows when the second one begins.
const pauseBeforeRequest = `const [now, set] = [Date.now, setTimeout];
	window.setTimeout = (next, ms) => {
		if (next.name !== "ask") return set(next, ms);
		window.setTimeout = set;
		return set(() => {
			Date.now = () => now() + pause;
			Object.defineProperty(document, "hidden", {value: hidden, configurable: true});
			next();
			delete document.hidden;
			record();
		});
	}`

func (w *watchedPage) machineSleeps() {
	for _, c := range []struct {
		pause           time.Duration
		hidden, expired bool
	}{
		{2 * time.Second, false, false},
		{8 * time.Second, false, true},
		{time.Minute, true, false}, // a browser may run the timers of a hidden tab only once a minute
		{time.Hour, true, true},
	} {
		when := fmt.Sprintf("after a pause of %s (hidden: %t)", c.pause, c.hidden)
		w.record(fmt.Sprintf("const pause = %d, hidden = %t; %s", c.pause.Milliseconds(), c.hidden, pauseBeforeRequest))
		if seen := w.recorded(); c.expired {
			w.wantNoVerdict(when, seen)
		} else if seen.Verdict == "" {
			w.t.Errorf("the page flickers %s: its tab says %q", when, seen.Title)
		}
		w.waitHealthy()
	}
}

// backButtonRestoresThePage sends the event itself, because a browser is free to load the page again instead.
func (w *watchedPage) backButtonRestoresThePage() {
	var seen sight
	w.run(lookJS+`dispatchEvent(new PageTransitionEvent("pageshow", {persisted: true})); return look()`, &seen)
	w.wantNoVerdict("after the Back button", seen)
	w.waitHealthy()
}

// tabFreezes must be the last step, because Chromium leaves the tab hidden.
func (w *watchedPage) tabFreezes() {
	w.record(`document.addEventListener("freeze", record)`)
	w.cdp("Page.setWebLifecycleState", map[string]any{"state": "frozen"}, nil)
	w.cdp("Page.setWebLifecycleState", map[string]any{"state": "active"}, nil)

	w.wantNoVerdict("in a frozen tab", w.recorded())
	w.waitFor("a verdict after the tab has resumed", func(s sight) bool { return s.Verdict != "" })
}

// record runs a script that later calls record(), at a moment that is too short to be seen from outside the page.
func (w *watchedPage) record(script string) {
	w.t.Helper()
	w.run(lookJS+`window.recorded = null; const record = () => { window.recorded = look(); };`+script, nil)
}

func (w *watchedPage) recorded() sight {
	w.t.Helper()
	var seen *sight
	harness.WaitFor(w.t, "the recorded moment", noticeWithin, func(context.Context) error {
		w.run(`return window.recorded`, &seen)
		if seen == nil {
			return fmt.Errorf("it has not come, and the tab says %q", w.title())
		}
		return nil
	})
	return *seen
}

// wantNoVerdict also forbids "No response", because the node has not failed.
func (w *watchedPage) wantNoVerdict(when string, seen sight) {
	w.t.Helper()
	if seen.Title != neutralTitle || seen.Notice != "" || anyVerdict.MatchString(seen.Text) {
		w.t.Errorf("%s, the tab says %q, and the page %.300q", when, seen.Title, seen.Text)
	}
}

// limitsRequests checks the script's own timeout, which does not depend on the speed of the machine.
func (w *watchedPage) limitsRequests() {
	w.run(`const timeout = AbortSignal.timeout;
		AbortSignal.timeout = (ms) => timeout.call(AbortSignal, window.patience = ms)`, nil)

	harness.WaitFor(w.t, "a request with the promised timeout", noticeWithin, func(context.Context) error {
		var ms int64
		w.run(`return window.patience ?? 0`, &ms)
		if ms != promisedPatience.Milliseconds() {
			return fmt.Errorf("the timeout is %d ms", ms)
		}
		return nil
	})
}
