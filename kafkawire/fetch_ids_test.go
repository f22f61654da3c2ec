package kafkawire

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"
)

func idByHash(name []byte) ([TopicIDLen]byte, bool) {
	sum := sha256.Sum256(name)
	return [TopicIDLen]byte(sum[:]), true
}

func streamedByID(body []byte, piece int, idOf TopicIDOf) ([]byte, error) {
	var to bytes.Buffer
	stream := FetchStream{Version: LastFetchByName, IDOf: idOf, Visit: func(*FetchResponsePartition) int32 { return 0 }}
	err := stream.Pass(&to, pieces{bytes.NewReader(body), piece}, len(body), make([]byte, MinStreamBuffer))
	return to.Bytes(), err
}

// kmsg's encoding of the later versions is the oracle. Short names make a response grow, and long ones make it shrink.
func TestResponseByIDIsThatOfLaterVersions(t *testing.T) {
	for seed := range uint64(60) {
		rng := rand.New(rand.NewPCG(seed, 0))
		resp, growth := &kmsg.FetchResponse{Version: LastFetchByName}, 0
		for range rng.IntN(400) {
			name := strings.Repeat(string(rune('a'+rng.IntN(26))), 1+rng.IntN([]int{3, 30, 249}[seed%3]))
			topic := plainFetchResponse(LastFetchByName, name, make([]byte, rng.IntN(1+int(seed)*20))).Topics[0]
			topic.TopicID, _ = idByHash([]byte(name))
			topic.Partitions[0].PreferredReadReplica = -1
			resp.Topics, growth = append(resp.Topics, topic), growth+GrowthByID(name)
		}
		body := resp.AppendTo(nil)
		resp.Version = int16(13 + seed%6)
		want := resp.AppendTo(nil)

		if len(want) != len(body)+growth || FetchTopicCount(body) != len(resp.Topics) {
			t.Fatalf("seed %d: %d bytes became %d, with a growth of %d and %d topics", seed, len(body), len(want), growth, FetchTopicCount(body))
		}
		if got, err := AppendFetchResponseByID(nil, body, idByHash); err != nil || !bytes.Equal(got, want) {
			t.Errorf("seed %d: the whole response differs: %v", seed, err)
		}
		for _, piece := range []int{1 + rng.IntN(100), len(body)} {
			if got, err := streamedByID(body, piece, idByHash); err != nil || !bytes.Equal(got, want) {
				t.Errorf("seed %d: the stream in pieces of %d differs: %v", seed, piece, err)
			}
		}
	}
}

func TestTopicThatWasNotRequestedGetsNoID(t *testing.T) {
	body := plainFetchResponse(LastFetchByName, "orders", nil).AppendTo(nil)
	none := func([]byte) (id [TopicIDLen]byte, expected bool) { return id, false }
	_, whole := AppendFetchResponseByID(nil, body, none)
	_, streamed := streamedByID(body, len(body), none)
	if !errors.Is(whole, ErrMalformed) || !errors.Is(streamed, ErrMalformed) {
		t.Errorf("whole: %v; streamed: %v", whole, streamed)
	}
}

// Whatever a broker sends, a session can read what has got ids, and a stream has its length.
func FuzzFetchResponseByID(f *testing.F) {
	f.Add(plainFetchResponse(LastFetchByName, "orders", plainBatch(2)).AppendTo(nil), 7)
	f.Fuzz(func(t *testing.T, body []byte, piece int) {
		streamed, streamErr := streamedByID(body, max(piece, 1), idByHash)
		whole, err := AppendFetchResponseByID(nil, body, idByHash)
		if err != nil {
			return
		}
		if streamErr == nil && len(streamed) != len(whole) {
			t.Errorf("%d bytes were streamed, and the whole has %d", len(streamed), len(whole))
		}
		if _, err := FetchResponseInSession(13, whole, 1, func(FetchOutcome) bool { return true }); err != nil {
			t.Error(err)
		}
	})
}
