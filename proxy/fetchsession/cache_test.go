package fetchsession

import (
	"math"
	"runtime"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/internal/testkit/liveheap"
)

var notFound, wrongEpoch = kerr.FetchSessionIDNotFound.Code, kerr.InvalidFetchSessionEpoch.Code

// request names the partitions from first to before end of one topic.
func request(id, epoch, first, end int32) *kmsg.FetchRequest {
	t := kmsg.FetchRequestTopic{Topic: "orders"}
	for n := first; n < end; n++ {
		t.Partitions = append(t.Partitions, kmsg.FetchRequestTopicPartition{Partition: n})
	}
	return &kmsg.FetchRequest{Version: 12, SessionID: id, SessionEpoch: epoch, Topics: []kmsg.FetchRequestTopic{t}}
}

func forgetting(req *kmsg.FetchRequest, first, end int32) *kmsg.FetchRequest {
	t := kmsg.FetchRequestForgottenTopic{Topic: "orders"}
	for n := first; n < end; n++ {
		t.Partitions = append(t.Partitions, n)
	}
	req.ForgottenTopics = append(req.ForgottenTopics, t)
	return req
}

// ask serves a request, and returns the session's id and the error of the response.
func ask(c *Cache, cl *Client, req *kmsg.FetchRequest) (int32, int16) {
	x, code := c.Begin(cl, req)
	var resp kmsg.FetchResponse
	x.Respond(&resp)
	return resp.SessionID, code
}

func expect(t *testing.T, what string, c *Cache, cl *Client, req *kmsg.FetchRequest, id int32, code int16) {
	t.Helper()
	if gotID, gotCode := ask(c, cl, req); gotID != id || gotCode != code {
		t.Errorf("%s: session %d, code %d; want %d, %d", what, gotID, gotCode, id, code)
	}
}

func open(t *testing.T, c *Cache, cl *Client, partitions int32) int32 {
	t.Helper()
	id, code := ask(c, cl, request(0, 0, 0, partitions))
	if id <= 0 || code != 0 {
		t.Fatalf("open: session %d, code %d", id, code)
	}
	return id
}

func bytesOf(partitions int64) int64 { return sessionBytes + partitions*key{topic: "orders"}.bytes() }

func TestEpochs(t *testing.T) {
	c, cl := NewCache(1<<20), new(Client)
	expect(t, "none is asked for", c, cl, request(0, -1, 0, 2), 0, 0)
	expect(t, "none is open", c, cl, request(0, 1, 0, 2), 0, notFound)
	id := open(t, c, cl, 2)
	expect(t, "the first", c, cl, request(id, 1, 0, 0), id, 0)
	expect(t, "again", c, cl, request(id, 1, 0, 0), 0, wrongEpoch)
	expect(t, "ahead", c, cl, request(id, 3, 0, 0), 0, wrongEpoch)
	expect(t, "negative", c, cl, request(id, -2, 0, 0), 0, wrongEpoch)
	expect(t, "another id", c, cl, request(id^1, 2, 0, 0), 0, notFound)
	expect(t, "closing another id", c, cl, request(id^1, -1, 0, 1), 0, 0)
	expect(t, "after all that", c, cl, request(id, 2, 0, 0), id, 0)
	cl.session.epoch = math.MaxInt32
	expect(t, "the last", c, cl, request(id, math.MaxInt32, 0, 0), id, 0)
	expect(t, "wrapped", c, cl, request(id, 1, 0, 0), id, 0)
	expect(t, "closing", c, cl, request(id, -1, 0, 1), 0, 0)
	expect(t, "closed", c, cl, request(id, 2, 0, 0), 0, notFound)

	old := open(t, c, cl, 2)
	id = open(t, c, cl, 2)
	expect(t, "replaced", c, cl, request(old, 1, 0, 0), 0, notFound)
	expect(t, "added and forgotten at once", c, cl, forgetting(request(id, 1, 2, 3), 0, 3), 0, 0)
	expect(t, "emptied", c, cl, request(id, 2, 0, 1), 0, notFound)
	if u := c.Usage(); u != (Usage{}) || c.idle.Len() != 0 {
		t.Errorf("left: %+v, %d idle", u, c.idle.Len())
	}
}

func TestSessionBelongsToItsClient(t *testing.T) {
	c, owner, other := NewCache(1<<20), new(Client), new(Client)
	id := open(t, c, owner, 2)
	expect(t, "used", c, other, request(id, 1, 0, 0), 0, notFound)
	expect(t, "closed", c, other, request(id, -1, 0, 0), 0, 0)
	ask(c, other, request(id, 0, 0, 1))
	c.Close(other)
	expect(t, "the owner", c, owner, request(id, 1, 0, 0), id, 0)
}

// A response may come after its session was replaced.
func TestLateAnswer(t *testing.T) {
	c, cl := NewCache(1<<20), new(Client)
	late, _ := c.Begin(cl, request(0, 0, 0, 5))
	open(t, c, cl, 2)
	late.Respond(new(kmsg.FetchResponse))
	if u := c.Usage(); u != (Usage{Sessions: 1, Bytes: bytesOf(2)}) || c.idle.Len() != 1 {
		t.Errorf("%+v, %d idle", u, c.idle.Len())
	}
}

func TestLargestSession(t *testing.T) {
	c, cl := NewCache(largestShare*bytesOf(100)), new(Client)
	expect(t, "too large", c, cl, request(0, 0, 0, 101), 0, 0)
	long := request(0, 0, 0, 1)
	long.Topics[0].Topic = strings.Repeat("x", longestName+1)
	expect(t, "no topic's name", c, cl, long, 0, 0)
	id := open(t, c, cl, 100)
	expect(t, "all are exchanged", c, cl, forgetting(request(id, 1, 100, 200), 0, 100), id, 0)
	expect(t, "half are forgotten", c, cl, forgetting(request(id, 2, 0, 0), 50, 150), id, 0)
	if u := c.Usage(); u.Bytes != bytesOf(50) {
		t.Errorf("%d bytes for 50 partitions, want %d", u.Bytes, bytesOf(50))
	}
	expect(t, "grown too large", c, cl, request(id, 3, 0, 51), 0, notFound)
	if u := c.Usage(); u != (Usage{Denied: 3}) {
		t.Errorf("%+v", u)
	}
}

// Only sessions without a request for two minutes give way, the oldest first.
func TestEviction(t *testing.T) {
	c, now := NewCache(10*bytesOf(10)), time.Unix(0, 0)
	c.now = func() time.Time { return now }
	var clients [10]Client
	var ids [10]int32
	for i := range clients {
		ids[i] = open(t, c, &clients[i], 10)
	}
	polling, _ := c.Begin(&clients[0], request(ids[0], 1, 0, 0))
	now = now.Add(staleAfter)
	expect(t, "no room", c, new(Client), request(0, 0, 0, 1), 0, 0)
	expect(t, "in use", c, &clients[1], request(ids[1], 1, 0, 0), ids[1], 0)
	expect(t, "no room to grow", c, &clients[9], request(ids[9], 1, 10, 11), 0, notFound)
	open(t, c, &clients[9], 10)
	now = now.Add(time.Second)
	open(t, c, new(Client), 10)
	polling.Respond(new(kmsg.FetchResponse))
	expect(t, "it was polling", c, &clients[0], request(ids[0], 2, 0, 0), ids[0], 0)
	expect(t, "it was used", c, &clients[1], request(ids[1], 2, 0, 0), ids[1], 0)
	expect(t, "the oldest", c, &clients[2], request(ids[2], 1, 0, 0), 0, notFound)
	expect(t, "the next", c, &clients[3], request(ids[3], 1, 0, 0), ids[3], 0)
	if u := c.Usage(); u != (Usage{Sessions: 10, Bytes: c.capacity, Denied: 2}) {
		t.Errorf("%+v", u)
	}
}

// What is counted covers what sessions hold, also after they have shrunk.
func TestCountedMemory(t *testing.T) {
	for name, fill := range map[string]func(*Cache, *Client){
		"one partition": func(c *Cache, cl *Client) { open(t, c, cl, 1) },
		"many":          func(c *Cache, cl *Client) { open(t, c, cl, 900) },
		"shrunk":        func(c *Cache, cl *Client) { ask(c, cl, forgetting(request(open(t, c, cl, 900), 1, 0, 0), 10, 900)) },
		"many topics": func(c *Cache, cl *Client) {
			req := request(0, 0, 0, 1)
			for i := range 100 {
				req.Topics = append(req.Topics, kmsg.FetchRequestTopic{Topic: strings.Repeat("x", 240) + strconv.Itoa(i), Partitions: req.Topics[0].Partitions})
			}
			ask(c, cl, req)
		},
	} {
		c, clients := NewCache(1<<30), make([]Client, 300)
		before := liveheap.Now()
		for i := range clients {
			fill(c, &clients[i])
		}
		held := liveheap.Now() - before
		t.Logf("%s: %.2f times what is counted", name, float64(held)/float64(c.Usage().Bytes))
		if held > c.Usage().Bytes {
			t.Errorf("%s: %d bytes are held, %d counted", name, held, c.Usage().Bytes)
		}
		runtime.KeepAlive(clients)
	}
}
