package kafkawire

import (
	"fmt"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// responseShapes are the shapes of the broker's responses that are decoded, in the versions that are asked for.
// requestShapes in shape.go explains the notation. Without this check kmsg would loop as often as a response claims to
// have tagged fields, up to 2^32 times.
var responseShapes = map[kmsg.Key]string{
	kmsg.Fetch:                   "4 2@7 4@7 [s [4 2 8 8 8@5 [8 8] 4@11 b {0 <4 8>} {1 <4 4>} {2 <8 4>}]] {0 [4 s 4 s]}",
	kmsg.ListOffsets:             "4@2 [s [4 2 8 8 4@4]]",
	kmsg.Metadata:                "4@3 [4 s 4 s@1] s@2 4@1 [2 s 8@10 8@10 1@1 [2 4 4 4@7 (4) (4) (4)@5] 4@8] 4@8-10 2@13",
	kmsg.OffsetCommit:            "4@3 [s [4 2]]",
	kmsg.OffsetFetch:             "4@3 [s [4 8 4@5 s 2]]@0-7 2@2-7 [s [s [4 8 4 s 2]] 2]@8",
	kmsg.FindCoordinator:         "4@1 2@0-3 s@1-3 4@0-3 s@0-3 4@0-3 [s 4 s 4 2 s]@4",
	kmsg.JoinGroup:               "4@2 2 4 s@7 s s 1@9 s [s s@5 b]",
	kmsg.Heartbeat:               "4@1 2",
	kmsg.LeaveGroup:              "4@1 2 [s s 2]@3",
	kmsg.SyncGroup:               "4@1 2 s@5 s@5 b",
	kmsg.DescribeGroups:          "4@1 [2 s@6 s s s s [s s@4 s s b b] 4@3]",
	kmsg.ListGroups:              "4@1 2 [s s s@4 s@5]",
	kmsg.CreateTopics:            "4 [s 8@7 8@7 2 s 4@5 2@5 [s s 1 1 1]@5 {0 2}]",
	kmsg.InitProducerID:          "4 2 8 2",
	kmsg.OffsetForLeaderEpoch:    "4@2 [s [2 4 4@1 8]]",
	kmsg.DescribeConfigs:         "4 [2 s 1 s [s s 1 1 1 [s s 1] 1@3 s@3]]",
	kmsg.AlterConfigs:            "4 [2 s 1 s]",
	kmsg.DeleteGroups:            "4 [s 2]",
	kmsg.IncrementalAlterConfigs: "4 [2 s 1 s]",
	kmsg.OffsetDelete:            "2 4 [s [4 2]]",
	kmsg.DescribeLogDirs:         "4 2@3 [2 s [s [4 8 8 1]] 8@4 8@4 1@5]",
	kmsg.SASLHandshake:           "2 (s)",
	kmsg.SASLAuthenticate:        "2 s b 8@1",
	kmsg.DescribeClientQuotas:    "4 2 s [[s s] [s 8]]",
	kmsg.DescribeACLs:            "4 2 s [1 s 1@1 [s s 1 1]]",
	kmsg.DeleteACLs:              "4 [2 s [2 s 1 s 1@1 s s 1 1]]",
	kmsg.AlterClientQuotas:       "4 [2 s [s s]]",
	kmsg.DescribeTransactions:    "4 [2 s s 4 8 8 2 [s (4)]]",
	kmsg.EndTxn:                  "4 2 8@5 2@5",
	kmsg.CreateDelegationToken:   "2 s s 8 8 8 s b 4",

	kmsg.DescribeUserSCRAMCredentials: "4 2 s [s 2 s [1 4]]",
}

// internalRequests are requests that clients may not send. Lockstep sends them, in one version, as authorization
// probes.
var internalRequests = map[kmsg.Key]int16{kmsg.CreateDelegationToken: 1}

// askedVersions returns the versions of an API that Lockstep sends to brokers.
func askedVersions(key int16) API {
	if version, ok := internalRequests[kmsg.Key(key)]; ok {
		return API{Min: version, Max: version}
	}
	api, ok := Lookup(key)
	if !ok {
		return API{Min: 0, Max: -1}
	}
	return api.ByName()
}

// compiledResponses is never written after init.
var compiledResponses = compileShapes(responseShapes)

// ReadResponse decodes the body of a broker's response into resp, whose version is set. It
// returns ErrMalformed, or ErrUnknownAPI if brokers are never asked in that version.
func ReadResponse(resp kmsg.Response, body []byte) error {
	key := resp.Key()
	version := resp.GetVersion()
	shape, ok := compiledResponses[key]
	if !ok || !askedVersions(key).Accepts(version) {
		return fmt.Errorf("read response of %s version %d: %w", kmsg.NameForKey(key), version, ErrUnknownAPI)
	}
	w := shapeWalk{buf: body, version: version, flexible: resp.IsFlexible()}
	w.fields(shape, true)
	if w.err != nil {
		return fmt.Errorf("read response of %s version %d: %w", kmsg.NameForKey(key), version, w.err)
	}
	if err := resp.ReadFrom(body); err != nil {
		return fmt.Errorf("read response of %s version %d: %w: %w", kmsg.NameForKey(key), version, ErrMalformed, err)
	}
	return nil
}
