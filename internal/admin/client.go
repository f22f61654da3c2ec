package admin

import (
	"bufio"
	"bytes"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	"lockstep/internal/cluster/announce"
	"lockstep/internal/cluster/status"
	"lockstep/internal/cluster/topicdefaults"
	"lockstep/internal/replica/rebuild"
	"lockstep/internal/sys/finding"
)

const (
	askTimeout = 10 * time.Second
	// maxResponse bounds a response body. It is enough for a list of about 100,000 partitions.
	maxResponse = 32 << 20
	// maxLine bounds one line of a digest (see Digest). A typical line has 200 bytes.
	maxLine = 4 << 10
	// stallTimeout aborts a digest stream that sends nothing. It exceeds the node's timeout for its broker.
	stallTimeout = 45 * time.Second
)

// ErrStalled is returned when a node stops sending in the middle of a digest.
var ErrStalled = errors.New("the node sends nothing more")

// ResponseError is a node's own error response to a request that it did not execute.
type ResponseError struct {
	Status int // of HTTP
	Text   string
	Kind   finding.Kind // of the finding that is the cause, if one is
}

func (e *ResponseError) Error() string { return e.Text }

// Client sends requests to nodes' admin ports. Safe for use by many goroutines.
type Client struct {
	// CAFile may name the CAs of a node whose certificate is trusted directly. It only serves to report that the CA has expired.
	CAFile string

	// Token is sent with every request. Set it before the first one.
	Token string
	// tokenErr is why FindToken could not read the token.
	tokenErr error

	http *http.Client
	tls  *tls.Config // nil: plain HTTP, unless an address begins with https://
}

// NewClient returns a client that uses TLS, or plain HTTP if secure is nil. If an address
// begins with https:// or http://, that decides.
func NewClient(secure *tls.Config) *Client {
	t := &http.Transport{DialContext: (&net.Dialer{Timeout: 3 * time.Second}).DialContext, TLSClientConfig: secure,
		ResponseHeaderTimeout: stallTimeout, MaxIdleConnsPerHost: 4, IdleConnTimeout: time.Minute}
	return &Client{http: &http.Client{Transport: t}, tls: secure}
}

// Close closes idle connections.
func (c *Client) Close() { c.http.CloseIdleConnections() }

// Status returns a node's status of the cluster, decoded and as it was sent.
func (c *Client) Status(ctx context.Context, addr string) (st status.Cluster, raw []byte, err error) {
	raw, err = c.askFor(ctx, &st, addr, "for its status", "/status", nil)
	if err == nil && !bytes.Contains(raw, []byte(`"findings"`)) { // such a status would look as if nothing were wrong
		err = fmt.Errorf("%s runs a release before 1.4.0: use the lockstep of that release, and see %s", addr, finding.Describe(finding.OldRelease).Page)
	}
	return st, raw, err
}

// Reach returns whether the other nodes can connect to the node at addr.
func (c *Client) Reach(ctx context.Context, addr string) (map[int32]announce.PeerReach, error) {
	return get[map[int32]announce.PeerReach](ctx, c, addr, "whether the others reach it", "/reach", nil)
}

// Differences returns the settings that differ between the nodes' brokers.
func (c *Client) Differences(ctx context.Context, addr string) ([]topicdefaults.Difference, error) {
	return get[[]topicdefaults.Difference](ctx, c, addr, "which of the brokers' settings differ", "/differences", nil)
}

// Partitions returns the partitions of a node's state machines.
func (c *Client) Partitions(ctx context.Context, addr string) ([]PartitionInfo, error) {
	return get[[]PartitionInfo](ctx, c, addr, "for its partitions", "/partitions", nil)
}

// LogEnds returns the log start and log end offset of a partition on the node's broker.
func (c *Client) LogEnds(ctx context.Context, addr, topic string, partition int32) (LogDigest, error) {
	q := digestQuery(topic, partition)
	q.Set("ends", "true")
	return get[LogDigest](ctx, c, addr, fmt.Sprintf("for the ends of %s/%d", topic, partition), "/digest", q)
}

// Rebuild requests the rebuild of a topic on the node's broker.
func (c *Client) Rebuild(ctx context.Context, addr, topic string, o rebuild.Options) error {
	q := url.Values{"topic": {topic}, "force": {strconv.FormatBool(o.Force)}, "discard": {strconv.FormatBool(o.Discard)}}
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	resp, err := c.do(ctx, http.MethodPost, addr, "/rebuild", q)
	if err != nil {
		return fmt.Errorf("request a rebuild from %s: %w", addr, err)
	}
	return resp.Body.Close()
}

func digestQuery(topic string, partition int32) url.Values {
	return url.Values{"topic": {topic}, "partition": {strconv.Itoa(int(partition))}}
}

// askFor sends a GET, decodes the response into out, and also returns the raw body. what completes the error "ask ADDR ...".
func (c *Client) askFor(ctx context.Context, out any, addr, what, path string, q url.Values) ([]byte, error) {
	raw, err := c.ask(ctx, addr, path, q)
	if err == nil {
		err = json.Unmarshal(raw, out)
	}
	if err != nil {
		return nil, fmt.Errorf("ask %s %s: %w", addr, what, err)
	}
	return raw, nil
}

// get is askFor for a caller that does not need the raw body.
func get[T any](ctx context.Context, c *Client, addr, what, path string, q url.Values) (out T, err error) {
	_, err = c.askFor(ctx, &out, addr, what, path, q)
	return out, err
}

func (c *Client) ask(ctx context.Context, addr, path string, q url.Values) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	resp, err := c.do(ctx, http.MethodGet, addr, path, q)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	raw, err := io.ReadAll(io.LimitReader(resp.Body, maxResponse+1))
	if err == nil && len(raw) > maxResponse {
		err = fmt.Errorf("the response is above %d bytes", maxResponse)
	}
	return raw, err
}

// decode reads the JSON response to a request that may take longer than askTimeout.
func (c *Client) decode(ctx context.Context, out any, method, addr, path string, q url.Values) error {
	resp, err := c.do(ctx, method, addr, path, q)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	return json.NewDecoder(io.LimitReader(resp.Body, maxResponse)).Decode(out)
}

// URL returns the URL of the admin port at an address.
func (c *Client) URL(addr string) url.URL {
	if scheme, host, ok := strings.Cut(addr, "://"); ok {
		return url.URL{Scheme: scheme, Host: host}
	}
	if c.tls != nil {
		return url.URL{Scheme: "https", Host: addr}
	}
	return url.URL{Scheme: "http", Host: addr}
}

// do returns a response with status 200. The caller closes its body.
func (c *Client) do(ctx context.Context, method, addr, path string, q url.Values) (*http.Response, error) {
	return c.send(ctx, method, addr, path, q, nil)
}

// send is do for a request with content.
func (c *Client) send(ctx context.Context, method, addr, path string, q url.Values, content io.Reader) (*http.Response, error) {
	u := c.URL(addr)
	u.Path = path
	u.RawQuery = q.Encode()
	req, err := http.NewRequestWithContext(ctx, method, u.String(), content)
	if err != nil {
		return nil, err
	}
	if c.Token != "" {
		req.Header.Set("Authorization", "Bearer "+c.Token)
	}
	resp, err := c.http.Do(req)
	if err != nil {
		if ue, ok := errors.AsType[*url.Error](err); ok {
			err = ue.Err // the caller adds the address
		}
		return nil, c.causeOf(err)
	}
	if resp.StatusCode == http.StatusOK {
		return resp, nil
	}
	defer resp.Body.Close()
	text, _ := io.ReadAll(io.LimitReader(resp.Body, maxLine)) // as much as arrived
	var body errorBody
	if json.Unmarshal(text, &body) == nil && body.Error != "" {
		if resp.StatusCode == http.StatusUnauthorized {
			body.Error = c.explainRefusal(body.Error)
		}
		return nil, &ResponseError{Status: resp.StatusCode, Text: body.Error, Kind: body.Kind}
	}
	if u.Scheme == "http" && resp.StatusCode == http.StatusBadRequest && bytes.Contains(text, []byte("HTTPS server")) { // net/http's text
		return nil, ErrWantsTLS
	}
	return nil, fmt.Errorf("HTTP %s: %s", resp.Status, strings.TrimSpace(string(text)))
}

// Digest streams the offsets and hashes of a partition's log on a node's broker, batch by batch. It is not goroutine-safe.
type Digest struct {
	LogDigest
	unread []BatchDigest // of a log that has arrived whole; the fields below are then nil

	cancel context.CancelCauseFunc
	ctx    context.Context
	body   io.Closer
	lines  *bufio.Scanner
	stall  *time.Timer
}

// DigestBelow opens the digest of a partition's batches below an offset. The caller closes it.
// With records, each batch also lists its records, except for transaction markers and fillers. Compacted topics need
// this: brokers compact independently, so their batches differ.
func (c *Client) DigestBelow(ctx context.Context, addr, topic string, partition int32, to int64, records bool) (*Digest, error) {
	ctx, cancel := context.WithCancelCause(ctx)
	query := digestQuery(topic, partition)
	query.Set("to", fmt.Sprint(to))
	if records {
		query.Set("records", "true")
	}
	resp, err := c.do(ctx, http.MethodGet, addr, "/digest", query)
	if err != nil {
		cancel(nil)
		return nil, fmt.Errorf("ask %s for the log of %s/%d: %w", addr, topic, partition, err)
	}
	d := &Digest{ctx: ctx, cancel: cancel, body: resp.Body, lines: bufio.NewScanner(resp.Body),
		stall: time.AfterFunc(stallTimeout, func() { cancel(ErrStalled) })}
	d.lines.Buffer(make([]byte, 0, maxLine), maxLine)
	if err := d.line(&d.LogDigest); err != nil {
		d.Close()
		if errors.Is(err, io.EOF) {
			err = io.ErrUnexpectedEOF
		}
		return nil, fmt.Errorf("read the log of %s/%d from %s: %w", topic, partition, addr, err)
	}
	return d, nil
}

// Next returns the next batch, or io.EOF after the last.
func (d *Digest) Next() (BatchDigest, error) {
	if d.lines == nil {
		if len(d.unread) == 0 {
			return BatchDigest{}, io.EOF
		}
		next := d.unread[0]
		d.unread = d.unread[1:]
		return next, nil
	}

	var l digestLine
	if err := d.line(&l); err != nil {
		return BatchDigest{}, err
	}
	if l.Error != "" {
		return BatchDigest{}, errors.New(l.Error)
	}
	return l.BatchDigest, nil
}

// digestLine is a batch, or the reason why no more follow.
type digestLine struct {
	BatchDigest
	Error string `json:"error,omitempty"`
}

func (d *Digest) line(v any) error {
	d.stall.Reset(stallTimeout)
	ok := d.lines.Scan()
	d.stall.Stop()
	if !ok {
		if cause := context.Cause(d.ctx); cause != nil {
			return cause
		}
		if err := d.lines.Err(); err != nil {
			return err
		}
		return io.EOF
	}
	return json.Unmarshal(d.lines.Bytes(), v)
}

// Close ends the request.
func (d *Digest) Close() {
	if d.lines == nil {
		return
	}
	d.stall.Stop()
	d.cancel(nil)
	_ = d.body.Close()
}
