//go:build e2e

package protocol

import (
	"context"
	"encoding/binary"
	"io"
	"net"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/e2e/harness"
)

// TestFetchBehindACommit: a client commits without waiting, and asks for its offsets on the same
// connection, as Java's commitAsync and committed do. As in Kafka it reads what it has committed.
func TestFetchBehindACommit(t *testing.T) {
	c := harness.NewClusterWith(t, harness.ClusterOpts{Embedded: true})
	const topic, group = "orders", "hasty"
	c.CreateTopic(c.Node(1), topic, 1)
	var id int
	harness.WaitFor(t, "a coordinator", time.Minute, func(ctx context.Context) (err error) {
		id, err = harness.CoordinatorAt(ctx, c.Node(1).KafkaAddr(), group)
		return err
	})
	conn, err := net.Dial("tcp", c.Node(id).KafkaAddr())
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	compared := 0
	for offset := range int64(200) {
		answers := pipelined(t, conn, &kmsg.OffsetCommitRequest{Version: 5, Group: group, Generation: -1,
			Topics: []kmsg.OffsetCommitRequestTopic{{Topic: topic, Partitions: []kmsg.OffsetCommitRequestTopicPartition{{Offset: offset}}}}},
			&kmsg.OffsetFetchRequest{Version: 5, Group: group, Topics: []kmsg.OffsetFetchRequestTopic{{Topic: topic, Partitions: []int32{0}}}})
		commit, fetch := answers[0].(*kmsg.OffsetCommitResponse), answers[1].(*kmsg.OffsetFetchResponse)
		if commit.Topics[0].Partitions[0].ErrorCode != 0 || fetch.ErrorCode != 0 {
			continue // the coordinator has moved
		}
		compared++
		if got := fetch.Topics[0].Partitions[0].Offset; got != offset {
			t.Fatalf("behind a commit of offset %d the client reads %d", offset, got)
		}
	}
	if compared == 0 {
		t.Error("no commit was taken")
	}
}

// pipelined sends requests at once and returns their responses. The versions are not flexible ones.
func pipelined(t *testing.T, conn net.Conn, requests ...kmsg.Request) (answers []kmsg.Response) {
	t.Helper()
	check := func(_ int, err error) {
		if err != nil {
			t.Fatal(err)
		}
	}
	var frames []byte
	for i, req := range requests {
		frames = append(frames, kmsg.NewRequestFormatter().AppendRequest(nil, req, int32(i))...)
	}
	check(0, conn.SetDeadline(time.Now().Add(time.Minute)))
	check(conn.Write(frames))
	for _, req := range requests {
		var size [4]byte
		check(io.ReadFull(conn, size[:]))
		frame, resp := make([]byte, binary.BigEndian.Uint32(size[:])), req.ResponseKind()
		check(io.ReadFull(conn, frame))
		check(0, resp.ReadFrom(frame[4:]))
		answers = append(answers, resp)
	}
	return answers
}
