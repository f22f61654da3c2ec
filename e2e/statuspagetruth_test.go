//go:build e2e

package e2e

import (
	"context"
	"crypto/sha256"
	"crypto/tls"
	"encoding/base64"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"lockstep/e2e/harness"
	"lockstep/internal/testkit/testcert"
)

// TestStatusPageTellsTheTruth watches node 1's page through a reverse proxy, over TLS and in front of Kafka, while nodes and brokers
// fail. It waits for the answers for records and clients, and for the tiles. Every state of the page that it sees on the way must
// agree with the answers.
func TestStatusPageTellsTheTruth(t *testing.T) {
	w := newWatchedPage(t)
	c := w.cluster
	c.CreateTopic(c.Node(1), "orders", 6)
	runPageClients(t, c, "orders", "billing")

	w.logIn()
	w.allIsWell()
	w.proxyShowsItsOwnPage()
	w.reloadDoesNotFinish()
	w.machineSleeps()
	w.backButtonRestoresThePage()
	w.nodesDie()
	w.ownNodeHangs()
	w.ownNodeDies()
	w.brokersDie()
	w.ownNodeStartsEmpty()
	w.tabFreezes()
}

// watchedPage is a status page behind a reverse proxy. Its checks do not end the test, so one run reports all contradictions.
type watchedPage struct {
	*statusPage
	cluster *harness.Cluster
	address string // of the page at the proxy
	proxy   *standIn

	nodesHaveFailed bool
}

func newWatchedPage(t *testing.T) *watchedPage {
	t.Helper()
	ca := testcert.NewCA(t, "the cluster's CA")
	cert := ca.Issue(t, "admin port")
	tokenFile := filepath.Join(t.TempDir(), "token")
	harness.WriteSecret(t, tokenFile, []byte(pageToken))
	transport := &http.Transport{TLSClientConfig: &tls.Config{RootCAs: ca.Pool()}, DisableKeepAlives: true}

	dir := pageDir(t)
	key := sha256.Sum256(cert.Leaf.RawSubjectPublicKeyInfo)
	b := startBrowser(t, dir, "--ignore-certificate-errors-spki-list="+base64.StdEncoding.EncodeToString(key[:]))
	b.screen(desktopWidth, false)

	c := harness.NewClusterWith(t, harness.ClusterOpts{Dir: dir, Settings: func(n *harness.Node) []string {
		n.Secure = &harness.AdminTLS{Flags: []string{"--admin-ca", ca.CertFile}, Client: &http.Client{Timeout: 3 * time.Second, Transport: transport}}
		return []string{"admin.token_file=" + tokenFile, "admin.tls.cert_file=" + cert.CertFile, "admin.tls.key_file=" + cert.KeyFile}
	}})

	proxy := new(standIn)
	address := startReverseProxy(t, c.Node(1), cert, transport, proxy)
	return &watchedPage{statusPage: &statusPage{browser: b, from: c.Node(1)}, cluster: c, address: address, proxy: proxy}
}

// startReverseProxy serves a node's admin port below a path, and returns the URL of the status page.
func startReverseProxy(t *testing.T, n *harness.Node, cert *testcert.Cert, transport http.RoundTripper, proxy *standIn) string {
	const prefix = "/clusters/orders"
	server := httptest.NewUnstartedServer(http.StripPrefix(prefix, proxy.before(&httputil.ReverseProxy{
		Transport: transport,
		Rewrite:   func(r *httputil.ProxyRequest) { r.SetURL(&url.URL{Scheme: "https", Host: n.AdminAddr()}) },
		ErrorHandler: func(w http.ResponseWriter, _ *http.Request, err error) {
			http.Error(w, err.Error(), http.StatusBadGateway)
		},
	})))
	server.TLS = &tls.Config{Certificates: []tls.Certificate{cert.Certificate}}
	server.StartTLS()
	t.Cleanup(func() {
		server.CloseClientConnections()
		server.Close()
	})
	return server.URL + prefix + "/"
}

func (w *watchedPage) logIn() {
	w.open(w.address)
	if seen := w.read(); seen.Records != "" || strings.Contains(seen.Title+seen.Text, "orders-prod") {
		w.t.Errorf("the page shows the cluster before the login: %s", seen.Headline)
		return
	}
	w.pictures("login")

	w.typeInto("#token", "not-the-token"+enterKey)
	w.waitText("#locked", "Refused")
	if form := w.text("#locked"); strings.Contains(form, "No TLS") {
		w.t.Errorf("the form warns of cleartext over TLS: %s", form)
	}
	w.typeInto("#token", pageToken+enterKey)
}

func (w *watchedPage) allIsWell() {
	w.waitHealthy()
	w.waitMatch("#requests", `all [1-9]`)
	w.waitHealthy()
	w.pictures("healthy")

	// The manual's links must stay below the proxy's path, and the login must outlast the visit.
	w.click(`a[href="docs/"]`)
	w.click(`article a[href="operating/monitoring.md"]`)
	w.waitText("article h1", "Monitor a cluster")
	w.click(".top nav a")
	w.waitHealthy()
}

func (w *watchedPage) nodesDie() {
	c := w.cluster
	w.nodesHaveFailed = true
	w.kill(c.Node(2))
	w.waitAnswers("● safe 6 of 6 partitions are under-replicated", "● served", "node 2 is down",
		"Nodes up 2 of 3", "Under-replicated 6 of 6", "Not ready 0 of 6")
	w.pictures("node-down")

	w.kill(c.Node(3))
	w.waitAnswers("▲ unknown", "✕ NOT SERVED", "the majority is lost", "Nodes up 1 of 3", "Not ready 6 of 6")
	w.pictures("no-majority")

	c.Node(2).StartProxy(w.t)
	c.Node(3).StartProxy(w.t)
	w.waitHealthy()
}

// ownNodeHangs leaves the proxy waiting too, so the page has only its own timeout. The list of topics names no node's address.
func (w *watchedPage) ownNodeHangs() {
	w.click("#tab-topics")
	w.waitText("#topics", "orders", "3 of 3")

	w.limitsRequests()
	w.signal(syscall.SIGSTOP)
	w.waitNoResponse("a hanging node", "may be down")
	w.pictures("own-node-hangs")

	w.signal(syscall.SIGCONT)
	w.waitFor("the node's response", func(s sight) bool { return s.Notice == "" })
	w.click("#tab-overview")
	w.waitHealthy()
}

func (w *watchedPage) signal(s syscall.Signal) {
	if err := w.from.Proc.Signal(s); err != nil {
		w.t.Fatal(err)
	}
}

// ownNodeDies makes the proxy respond in the node's place.
func (w *watchedPage) ownNodeDies() {
	w.run(`window.loadedOnce = true`, nil)
	w.kill(w.from)
	w.waitNoResponse("a dead node", "HTTP 502")
	w.pictures("own-node-down")

	w.from.StartProxy(w.t)
	w.waitHealthy()
	var loadedOnce bool
	w.run(`return window.loadedOnce === true`, &loadedOnce)
	if !loadedOnce {
		w.t.Error("the page has reloaded itself, although its node runs the same build")
	}
}

func (w *watchedPage) brokersDie() {
	c := w.cluster
	c.Node(3).Broker.Kill9(w.t)
	one := w.waitAnswers("● safe 6 of 6 partitions are under-replicated", "● served", "node 3 runs, but")
	w.pictures("one-broker-down")

	c.Node(2).Broker.Kill9(w.t)
	two := w.waitAnswers("▲ AT RISK", "● served", "node 2 runs, but")
	w.pictures("two-brokers-down")
	if one.Verdict == two.Verdict {
		w.t.Errorf("the verdict is %q with one broker down, and with two", one.Verdict)
	}

	c.Node(1).Broker.Kill9(w.t)
	w.waitAnswers("✕ AT RISK", "✕ NOT SERVED no broker is up", "node 1 runs, but", "Under-replicated 6 of 6", "Not ready 6 of 6")
	w.waitText("#verdict", "no running broker is known to have all of 6 partitions")
	w.pictures("all-brokers-down")
}

// ownNodeStartsEmpty leaves node 1 waiting for the other nodes, like the first node of a new cluster.
func (w *watchedPage) ownNodeStartsEmpty() {
	for _, n := range w.cluster.Nodes {
		w.kill(n)
	}
	if err := os.RemoveAll(w.from.DataDir()); err != nil {
		w.t.Fatal(err)
	}
	w.from.StartProxy(w.t)

	w.waitAnswers("▲ unknown node 1 takes no part", "✕ unknown", "does not vote",
		"Nodes up – not known here", "Under-replicated – not known here", "Last backup – not known here")
	w.pictures("takes-no-part")
}

var (
	// busyMachine matches the warnings that other work on the test's disk can cause.
	busyMachine = regexp.MustCompile(`^Warning (the disk of node \d (is slow|stalls)|\d of \d disks fill in about)`)
	// keepsFailing matches the warning that outlasts a node's second failure by a minute or more.
	keepsFailing = regexp.MustCompile(`^Warning node \d keeps failing`)
)

// waitHealthy accepts only the warnings that are true because of the test or its machine. The headline must then report them.
func (w *watchedPage) waitHealthy() {
	w.t.Helper()
	unexpected := func(f string) bool {
		return !busyMachine.MatchString(f) && (!w.nodesHaveFailed || !keepsFailing.MatchString(f))
	}
	seen := w.waitFor("a healthy cluster", func(s sight) bool {
		return s.shows("● safe 0 of 6", "● served", "Nodes up 3 of 3", "Under-replicated 0 of 6", "Not ready 0 of 6") &&
			!slices.ContainsFunc(s.Findings, unexpected)
	})

	want := "Healthy"
	if len(seen.Findings) > 0 {
		want = "Needs attention"
	}
	if seen.Verdict != want {
		w.t.Errorf("the findings are %q, but the headline is %q", seen.Findings, seen.Headline)
	}
}

func (w *watchedPage) waitAnswers(records, clients, finding string, tiles ...string) sight {
	w.t.Helper()
	return w.waitFor(fmt.Sprintf("%q, %q, %q and the tiles %q", records, clients, finding, tiles), func(s sight) bool {
		return s.shows(records, clients, tiles...) && strings.Contains(s.Answers, finding)
	})
}

// anyVerdict matches the words and signs with which the page judges a cluster, a node or a topic.
var anyVerdict = regexp.MustCompile(`(?i)healthy|attention|unknown|\bsafe\b|\bserved\b|\bup\b|[●▲]`)

func (w *watchedPage) waitNoResponse(what, reason string) {
	w.t.Helper()
	seen := w.waitWithin(noticeWithin, "the notice of "+what, func(s sight) bool { return strings.Contains(s.Notice, reason) })

	if stale := anyVerdict.FindAllString(seen.Text, -1); stale != nil {
		w.t.Errorf("the page of %s still says %q", what, stale)
	}
	if !strings.HasPrefix(seen.Title, "No response") || anyVerdict.MatchString(seen.Title) {
		w.t.Errorf("the tab of %s says %q", what, seen.Title)
	}
	if want := []string{w.cluster.Node(2).AdminURL() + "/", w.cluster.Node(3).AdminURL() + "/"}; !slices.Equal(seen.NoticeLinks, want) {
		w.t.Errorf("the notice of %s links to %q, want %q", what, seen.NoticeLinks, want)
	}
}

func (w *watchedPage) waitFor(what string, reached func(sight) bool) sight {
	w.t.Helper()
	return w.waitWithin(harness.HealthyWithin, what, reached)
}

// waitWithin reads the page more often than it refreshes, and reports each contradiction once.
func (w *watchedPage) waitWithin(limit time.Duration, what string, reached func(sight) bool) (seen sight) {
	w.t.Helper()
	reported := make(map[string]bool)
	harness.WaitFor(w.t, what, limit, func(context.Context) error {
		seen = w.read()
		if wrong := seen.contradiction(); wrong != "" && !reported[wrong] {
			reported[wrong] = true
			w.t.Errorf("%s: %q stands above %.300q", wrong, seen.Headline, seen.Answers)
		}
		if !reached(seen) {
			return fmt.Errorf("the page says %.2000s", seen.Text)
		}
		return nil
	})
	return seen
}

func (w *watchedPage) pictures(state string) {
	w.t.Helper()
	w.shot("truth-" + state + "-1280")
	w.narrow("truth-" + state + "-390")
}

// sight is what a reader sees at one moment. Hidden elements are empty.
type sight struct {
	Title, Header, Text       string
	Verdict, Headline         string // the headline without and with the note beside it
	Records, Clients, Answers string
	Findings                  []string // each with its label
	Tiles                     string
	Notice                    string // that the node does not respond
	NoticeLinks               []string
}

// lookJS defines look(), which returns a sight.
const lookJS = `const text = (selector) => {
		const e = document.querySelector(selector);
		return e?.checkVisibility() ? e.innerText.replace(/\s+/g, " ").trim() : "";
	};
	const look = () => ({title: document.title, header: text(".top .chip"), text: text("body"),
		verdict: text("#verdict h2"), headline: text("#verdict .headline"), tiles: text("#tiles"),
		records: text(".answers dd:nth-of-type(1)"), clients: text(".answers dd:nth-of-type(2)"), answers: text(".answers"),
		findings: [...document.querySelectorAll(".answers dd > b")].map((b) => b.parentNode.previousSibling.textContent + " " + b.textContent),
		notice: text("#stale"), noticeLinks: [...document.querySelectorAll("#stale a")].map((a) => a.href)});`

func (w *watchedPage) read() (s sight) {
	w.t.Helper()
	w.run(lookJS+`return look()`, &s)
	return s
}

func (s sight) shows(records, clients string, tiles ...string) bool {
	missing := func(tile string) bool { return !strings.Contains(s.Tiles, tile) }
	return s.Notice == "" && strings.HasPrefix(s.Records, records) && strings.HasPrefix(s.Clients, clients) && !slices.ContainsFunc(tiles, missing)
}

// contradiction says how the headline, the header or the tab disagrees with the answers, or returns "".
func (s sight) contradiction() string {
	says := func(words string) bool { return strings.Contains(s.Headline, words) }
	allGood := strings.HasPrefix(s.Records, "●") && strings.HasPrefix(s.Clients, "●") && strings.HasSuffix(s.Answers, "nothing to do")
	notServed := strings.Contains(s.Clients, "NOT SERVED")
	badForClients := strings.HasPrefix(s.Clients, "✕")

	switch {
	case s.Verdict == "" || s.Notice != "":
		return ""
	case !strings.HasSuffix(s.Header, s.Verdict) || !strings.HasPrefix(s.Title, s.Verdict+" · "):
		return fmt.Sprintf("the header says %q, and the tab %q", s.Header, s.Title)
	case !allGood && (says("Healthy") || says("survives")):
		return "the headline promises more than the answers"
	case notServed && (!says("nothing can be written") || says("can stop writes")):
		return "the headline does not say that nothing can be written"
	case !notServed && says("nothing can be written"):
		return "the headline reports an outage, and the answers do not"
	case (badForClients || strings.HasPrefix(s.Records, "✕")) != strings.HasPrefix(s.Header, "✕"):
		return "the header is not as urgent as the answers"
	case strings.HasPrefix(s.Records, "▲ unknown") && strings.Contains(s.Tiles, "Under-replicated 0 "):
		return "a tile counts no under-replicated partitions, although the records are unknown"
	case says("takes no part") && strings.ContainsAny(s.Tiles, "0123456789"):
		return "the tiles have figures, although the node takes no part"
	case !badForClients && strings.Contains(s.Records, "AT RISK") && !says("at risk"):
		return "the headline does not say that records are at risk"
	}
	return ""
}
