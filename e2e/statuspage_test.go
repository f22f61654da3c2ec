//go:build e2e

package e2e

import (
	"context"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"lockstep/e2e/harness"
)

// TestStatusPage looks at node 1's page in a real browser while clients run. The page must follow each failure without a
// reload. The brokers are embedded ones: the page shows what the nodes know.
func TestStatusPage(t *testing.T) {
	c, w := pageCluster(t, harness.ClusterOpts{Settings: func(n *harness.Node) []string {
		return []string{"broker.log_dirs=" + n.Broker.DataDir(), "raft.snapshot_bytes=1MiB", "raft.log_retain_bytes=1MiB",
			"recovery.copy_bytes_per_second=2MiB"}
	}})
	harness.WaitFor(t, "each group's leader at home", time.Minute, func(ctx context.Context) error {
		groups, err := c.Leaders(ctx)
		if err == nil && !maps.Equal(groups, map[int]int{0: 1, 1: 2, 2: 3}) {
			err = fmt.Errorf("they are %v", groups)
		}
		return err
	})

	c.CreateTopic(c.Node(1), "orders", 6)
	c.CreateTopic(c.Node(1), "payments", 3)
	ends := fillTopic(t, c.Bootstrap(), "orders", 6, 24<<20)
	c.WaitBrokersHold(c.Nodes, "orders", ends)
	leaveLag(t, c, "shipping", "orders", ends[0]-100)
	runPageClients(t, c, "payments", "billing")
	c.WaitHealthy()

	w.lists(c)
	w.healthy(c)
	w.nodeDown(c)
	w.copying(c)
	w.noMajority(c)
	w.markupAsNames(c)
	w.stale(t)

	// Every node has been restarted since.
	w.waitText("#elections", "Why leaders changed")
	w.click("#elections summary")
	w.waitMatch("#elections", lossOfNode2)
}

const lossOfNode2 = `node 2 → node [13]:? (the process of node 2 was killed|no heartbeat from node 2)`

// pageCluster starts a cluster, and a browser for its node 1.
func pageCluster(t *testing.T, o harness.ClusterOpts) (*harness.Cluster, *statusPage) {
	t.Helper()
	o.Embedded = true
	o.Groups = 3
	o.Dir = pageDir(t)

	b := startBrowser(t, o.Dir)
	b.screen(desktopWidth, false)
	c := harness.NewClusterWith(t, o)
	return c, &statusPage{browser: b, from: c.Node(1)}
}

// pageDir makes the directory of a cluster, which gets its name from it.
func pageDir(t *testing.T) string {
	t.Helper()
	dir := filepath.Join(harness.RunDir(t), "orders-prod")
	if err := os.Mkdir(dir, 0o755); err != nil {
		t.Fatal(err)
	}
	return dir
}

func (w *statusPage) healthy(c *harness.Cluster) {
	w.click("#tab-overview")
	harness.WaitFor(w.t, "six points in the chart", time.Minute, func(context.Context) error {
		var path string
		w.run(`return document.querySelector("#throughput path")?.getAttribute("d") ?? ""`, &path)
		if strings.Count(path, "L") < 6 {
			return fmt.Errorf("its line is %q", path)
		}
		return nil
	})

	w.waitMatch("#throughput", `in [\d.]+ [KM]iB/s ?out [\d.]+ [KM]iB/s`)
	w.waitMatch("#latency", `p99 [\d.]+ m?s ?median [\d.]+ m?s`)
	w.waitMatch("#requests", `all [1-9][\d.]*/s ?failed 0/s`)
	w.waitMatch("#nodes", `node 2 rack b ● up ● up `+c.Node(2).KafkaAddr()+` \S+ [\d.]+ [MGT]iB`)
	w.waitText("#tiles", "Under-replicated 0 of 9 partitions", "Not ready 0 of 9 partitions", "Last backup none")
	w.waitText("#verdict", "Healthy 3 of 3 nodes are up; the cluster survives the loss of 1 more")
	w.agreesWithStatus()
	w.look("status-healthy")
}

func (w *statusPage) nodeDown(c *harness.Cluster) {
	w.kill(c.Node(2))

	w.waitMatch("#nodes", `node 2 rack b ✕ down for (\d\d+ s|\d+ min)`)
	w.waitText("#hour", "no figures from node 2")
	w.waitText("#verdict", "Needs attention 2 of 3 nodes are up", "Cause node 2 is down")
	w.waitText("#tiles", "Under-replicated 9 of 9 partitions", "Not ready 0 of 9 partitions")
	w.agreesWithStatus()
	w.look("status-failover")
	w.followNextStep()

	w.click("#tab-raft")
	w.waitMatch("#changes", "group 1 "+lossOfNode2)
	w.waitMatch("#groups", `group 1 ★ node [13] `)
	w.click("#tab-overview")
}

// followNextStep opens the page of the manual that the next step names, then a heading of it, and returns.
func (w *statusPage) followNextStep() {
	w.click("#verdict a")
	w.waitText("article", "lockstep members replace")
	w.narrow("manual-phone")

	w.visit("docs/operating/lost-machine.md#if-only-the-brokers-disk-is-lost")
	var seen bool
	w.run(`const box = document.querySelector(":target").getBoundingClientRect(); return box.top >= 0 && box.bottom < innerHeight && scrollY > 0`, &seen)
	if !seen {
		w.t.Error("the link does not lead to its heading")
	}
	w.shot("manual")

	w.click(".top nav a")
	w.waitText("#verdict", "Needs attention")
}

func (w *statusPage) copying(c *harness.Cluster) {
	n := c.Node(2)
	n.Broker.Stop(w.t)
	if err := os.RemoveAll(n.Broker.DataDir()); err != nil {
		w.t.Fatal(err)
	}
	n.Broker.Restart(w.t)
	n.StartProxy(w.t)

	w.waitMatch("#copies", `node 2 .*\d\d\.\d % · .*/s · .*left.* all: \d partitions? to go .*orders/\d node [13]`)
	w.look("status-catchup")

	w.waitText("#verdict", "Healthy 3 of 3 nodes are up")
	w.waitMatch("#copies", "^$")
	w.waitText("#nodes", "node 2 rack b ● up")
}

func (w *statusPage) noMajority(c *harness.Cluster) {
	w.kill(c.Node(2))
	w.kill(c.Node(3))

	w.waitText("#verdict", "Clients are not served nothing can be written", "lost-majority.md")
	w.waitText("#tiles", "Under-replicated 9 of 9 partitions", "Not ready 9 of 9 partitions")
	w.waitText("#hour", "no figures from nodes 2, 3")
	w.waitText("#latency", "p99 –")
	w.waitText("#consumers", "shipping ○ Unknown")
	w.agreesWithStatus()
	w.look("status-no-majority")

	w.screen(desktopWidth, true)
	w.shot("status-no-majority-dark")
	w.screen(desktopWidth, false)
}

// markupAsNames starts nodes 2 and 3 again.
func (w *statusPage) markupAsNames(c *harness.Cluster) {
	const markup = `<img src=x onerror=alert(1)><script>document.title=1</script>&a=#`
	c.Node(3).Settings = append(c.Node(3).Settings, "node.rack="+markup)
	c.Node(2).StartProxy(w.t)
	c.Node(3).StartProxy(w.t)
	c.WaitHealthy()
	leaveLag(w.t, c, markup, "orders", 0)

	w.waitText("#nodes", "rack "+markup)
	w.waitText("#consumers", markup)
	w.visit("?view=groups")
	w.click("#consumers tbody a")
	w.waitText("#subject", markup)
	if title := w.title(); !strings.HasSuffix(title, " · orders-prod · Lockstep") {
		w.t.Errorf("the title is %q", title)
	}
	w.unnoticed()

	// Node 2 must have got the hour before node 1 is killed.
	w.open(c.Node(2).AdminURL())
	w.waitText("#hour", "no figures from nodes")
	w.visit("")
}

// agreesWithStatus compares the page's answers with those of the command.
func (w *statusPage) agreesWithStatus() {
	w.t.Helper()
	answer := regexp.MustCompile(`(?m)^  (?:records|clients|next): +(.*)$`)

	harness.WaitFor(w.t, "the answers of status on the page", time.Minute, func(ctx context.Context) error {
		out, _ := w.from.CLI(ctx, "status") // exits with 1 unless the cluster is healthy
		lines := answer.FindAllStringSubmatch(out, -1)
		if len(lines) < 2 {
			return fmt.Errorf("status says %s", out)
		}

		shown := strings.ReplaceAll(w.text("#verdict"), ":", "")
		for _, line := range lines {
			said, _, _ := strings.Cut(line[1], "#") // the text of a link has no anchor
			if !strings.Contains(shown, strings.ReplaceAll(said, ":", "")) {
				return fmt.Errorf("%q is not in %q", line[1], shown)
			}
		}
		return nil
	})
}

func (w *statusPage) kill(n *harness.Node) {
	w.t.Helper()
	if err := n.Proc.Kill9(); err != nil {
		w.t.Fatal(err)
	}
}

func (w *statusPage) visit(query string) {
	w.t.Helper()
	w.open("http://" + w.from.AdminAddr() + "/" + query)
}

// look checks what holds for every view, and takes its pictures.
func (w *statusPage) look(name string) {
	w.t.Helper()
	w.shot(name)
	w.checkSemantics()
	w.narrow(name + "-phone")
	w.unnoticed()
}

// statusPage is the status page of one node in a browser.
type statusPage struct {
	*browser
	from *harness.Node
}

func (w *statusPage) title() (s string) {
	w.t.Helper()
	w.run(`return document.title`, &s)
	return s
}

// waitText returns when an element shows all of the texts.
func (w *statusPage) waitText(selector string, want ...string) {
	w.t.Helper()
	for i := range want {
		want[i] = regexp.QuoteMeta(want[i])
	}
	w.waitMatch(selector, want...)
}

func (w *statusPage) waitMatch(selector string, want ...string) {
	w.t.Helper()
	harness.WaitFor(w.t, "the page's "+selector, harness.HealthyWithin, func(context.Context) error {
		text := w.text(selector)
		for _, re := range want {
			if !regexp.MustCompile(re).MatchString(text) {
				return fmt.Errorf("it does not show %q: %s", re, harness.LastBytes(text, 3000))
			}
		}
		return nil
	})
}

// unnoticed fails the test when the browser's console complained, or when it
// asked anybody but the node for anything.
func (w *statusPage) unnoticed() {
	w.t.Helper()
	for _, line := range w.complaints() {
		w.t.Errorf("the browser's console: %s", line)
	}
	requests := w.requests()
	own := "http://" + w.from.AdminAddr() + "/"
	if len(requests) == 0 {
		w.t.Error("the browser has logged no request")
	}
	for _, url := range requests {
		// The browser's own first page is of chrome://; data: is in the page.
		if !strings.HasPrefix(url, own) && !strings.HasPrefix(url, "data:") && !strings.HasPrefix(url, "chrome://") {
			w.t.Errorf("the page asked for %s", url)
		}
		if strings.Contains(url, pageToken) {
			w.t.Errorf("the token is in %s", url)
		}
	}
}

// checkSemantics asserts what a screen reader and a keyboard need.
func (w *statusPage) checkSemantics() {
	w.t.Helper()
	var wrong []string
	w.run(`const wrong = [];
		for (const t of document.querySelectorAll("table")) {
			if (!t.caption?.textContent) wrong.push("a table without a caption");
			for (const h of t.querySelectorAll("th")) if (!h.scope) wrong.push("a header without a scope: " + h.textContent);
			for (const r of t.tBodies[0].rows) if (r.cells[0].tagName !== "TH") wrong.push("a row without a header: " + r.textContent);
		}
		for (const s of document.querySelectorAll(".scroll")) if (s.tabIndex !== 0 || !s.getAttribute("aria-labelledby")) wrong.push("a scrolled part that the keyboard does not reach");
		const ids = [...document.querySelectorAll("[id]")].map((e) => e.id);
		for (const id of ids) if (ids.indexOf(id) !== ids.lastIndexOf(id)) wrong.push("two of " + id);
		if (document.documentElement.lang !== "en") wrong.push("no language");
		if (!document.querySelector("table, #locked")) wrong.push("tables are missing");
		return wrong`, &wrong)
	for _, line := range wrong {
		w.t.Error(line)
	}
}

// narrow looks at the page as on a telephone: nothing is wider than it.
func (w *statusPage) narrow(name string) {
	w.t.Helper()
	w.screen(phoneWidth, true)
	var wide []string
	w.run(`return [...document.querySelectorAll("body *")].filter((e) => e.getBoundingClientRect().right > 391 && !e.closest("caption, pre *")).map((e) => e.tagName + " " + e.className)`, &wide)
	if len(wide) > 0 {
		w.t.Errorf("wider than the screen: %v", wide)
	}
	w.shot(name)
	w.screen(desktopWidth, false)
}

// stale ends the node. The page must say so, and must continue by itself when the node is back.
func (w *statusPage) stale(t *testing.T) {
	t.Helper()
	if banner := w.text("#stale"); banner != "" {
		t.Errorf("the banner says %q while the node answers", banner)
	}
	w.kill(w.from)
	w.waitMatch("#stale", `^No response from node 1 its last response was at .* UTC .* may be down\..* node 2 node 3$`)
	if title := w.title(); !strings.HasPrefix(title, "No response · ") {
		t.Errorf("the title is %q while the node does not answer", title)
	}
	w.shot("status-stale")
	w.from.StartProxy(t)
	begin := time.Now()
	harness.WaitFor(t, "the banner to go", harness.HealthyWithin, func(context.Context) error {
		if banner := w.text("#stale"); banner != "" {
			return fmt.Errorf("it says %q", banner)
		}
		return nil
	})
	w.waitText("#verdict", "Healthy 3 of 3 nodes are up")
	t.Logf("the page went on after %s", time.Since(begin).Round(100*time.Millisecond))
}
