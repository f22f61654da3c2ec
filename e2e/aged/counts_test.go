//go:build e2e

package aged

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"os"
	"strconv"
	"strings"

	"lockstep/e2e/harness"
)

// judge prints a count, and fails the test if it is above its limit.
func (c *cluster) judge(what string, count, limit float64) {
	c.T.Helper()
	if count <= limit {
		c.T.Logf("ok        %s: %.2f, at most %.2f", what, count, limit)
	} else {
		c.T.Errorf("TOO HIGH  %s: %.2f, at most %.2f", what, count, limit)
	}
}

func get(ctx context.Context, url string) (string, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return "", err
	}
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return "", err
	}
	defer resp.Body.Close()

	body, err := io.ReadAll(resp.Body)
	if resp.StatusCode != http.StatusOK {
		return "", fmt.Errorf("%s: %s: %.1000s", url, resp.Status, body)
	}
	return string(body), err
}

// probe calls a route that only the test build has.
func (c *cluster) probe(n *harness.Node, route string) string {
	c.T.Helper()
	body, err := get(c.T.Context(), "http://"+c.probes[n.ID]+route)
	c.must(err)
	return body
}

func (c *cluster) number(text string) float64 {
	c.T.Helper()
	value, err := strconv.ParseFloat(strings.TrimSpace(text), 64)
	c.must(err)
	return value
}

func (c *cluster) liveHeap(n *harness.Node) float64 { return c.number(c.probe(n, "/live-heap")) }

// metrics returns each metric's sum over its labels.
func (c *cluster) metrics(n *harness.Node) (sums map[string]float64) {
	c.T.Helper()
	c.await("metrics", func(ctx context.Context) (err error) {
		sums, err = n.Metrics(ctx)
		return err
	})
	return sums
}

// metric waits until the node has the metric, so that a missing one never counts as 0.
func (c *cluster) metric(n *harness.Node, name string) (value float64) {
	c.T.Helper()
	c.await(name, func(context.Context) error {
		var ok bool
		if value, ok = c.metrics(n)[name]; !ok {
			return fmt.Errorf("node %d has no such metric", n.ID)
		}
		return nil
	})
	return value
}

// bytesRead is what the nodes' processes have read from files and sockets, as the kernel counts it.
func (c *cluster) bytesRead(nodes ...*harness.Node) (sum float64) {
	c.T.Helper()
	for _, n := range nodes {
		text, err := os.ReadFile(fmt.Sprintf("/proc/%d/io", n.Proc.PID))
		c.must(err)

		var read float64
		_, err = fmt.Sscanf(string(text), "rchar: %f", &read)
		c.must(err)
		sum += read
	}
	return sum
}

// fileSizes lists the files below dir, whose owner may delete some meanwhile.
func (c *cluster) fileSizes(dir string) map[string]int64 {
	c.T.Helper()
	files, err := harness.FilesBelow(dir)
	c.must(err)

	sizes := map[string]int64{}
	for name, info := range files {
		sizes[name] = info.Size()
	}
	return sizes
}

// filesWith returns the files below dir that contain the text.
func (c *cluster) filesWith(dir, text string) (names []string) {
	c.T.Helper()
	for name := range c.fileSizes(dir) {
		if strings.HasSuffix(name, "index") { // Kafka's are large, and have only numbers
			continue
		}

		content, err := os.ReadFile(name)
		if !errors.Is(err, fs.ErrNotExist) {
			c.must(err)
		}
		if bytes.Contains(content, []byte(text)) {
			names = append(names, name)
		}
	}
	return names
}
