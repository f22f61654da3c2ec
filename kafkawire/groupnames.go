package kafkawire

import (
	"strings"
	"unicode/utf8"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// AsText returns a string as Kafka reads it from a request: each sequence that is not UTF-8 becomes U+FFFD.
func AsText(s string) string {
	if utf8.ValidString(s) {
		return s
	}

	var text strings.Builder
	for s != "" {
		r, size := utf8.DecodeRuneInString(s)
		if r == utf8.RuneError && size == 1 {
			size = invalidLen(s)
		}
		text.WriteRune(r)
		s = s[size:]
	}
	return text.String()
}

// invalidLen returns how many bytes Java replaces with one character: the longest beginning of a valid sequence, or a surrogate.
func invalidLen(s string) int {
	if s[0] == 0xed { // a surrogate has the length of the sequences that begin with 0xec
		s = "\xec" + s[1:min(len(s), 3)]
		if utf8.ValidString(s) {
			return len(s)
		}
	}
	size := 1
	for size < len(s) && !utf8.FullRuneInString(s[:size+1]) {
		size++
	}
	return size
}

// EachGroupName lets visit read or replace the names of groups in a request of a client.
func EachGroupName(req kmsg.Request, visit func(name *string)) {
	if name := groupName(req); name != nil {
		visit(name)
	}
	names := groupNames(req)
	for i := range names {
		visit(&names[i])
	}

	ifGroup := func(kind kmsg.ConfigResourceType, name *string) {
		if kind == kmsg.ConfigResourceTypeGroupConfig {
			visit(name)
		}
	}
	switch r := req.(type) {
	case *kmsg.OffsetFetchRequest:
		for i := range r.Groups {
			visit(&r.Groups[i].Group)
		}
	case *kmsg.DescribeShareGroupOffsetsRequest:
		for i := range r.Groups {
			visit(&r.Groups[i].GroupID)
		}
	case *kmsg.DescribeConfigsRequest:
		for i := range r.Resources {
			ifGroup(r.Resources[i].ResourceType, &r.Resources[i].ResourceName)
		}
	case *kmsg.AlterConfigsRequest:
		for i := range r.Resources {
			ifGroup(r.Resources[i].ResourceType, &r.Resources[i].ResourceName)
		}
	case *kmsg.IncrementalAlterConfigsRequest:
		for i := range r.Resources {
			ifGroup(r.Resources[i].ResourceType, &r.Resources[i].ResourceName)
		}
	}
}

// groupCoordinator is the type of FindCoordinator's keys that are names of groups.
const groupCoordinator = 0

func groupName(req kmsg.Request) *string {
	switch r := req.(type) {
	case *kmsg.FindCoordinatorRequest:
		if r.CoordinatorType == groupCoordinator {
			return &r.CoordinatorKey
		}
	case *kmsg.OffsetCommitRequest:
		return &r.Group
	case *kmsg.OffsetFetchRequest:
		return &r.Group
	case *kmsg.OffsetDeleteRequest:
		return &r.Group
	case *kmsg.JoinGroupRequest:
		return &r.Group
	case *kmsg.SyncGroupRequest:
		return &r.Group
	case *kmsg.HeartbeatRequest:
		return &r.Group
	case *kmsg.LeaveGroupRequest:
		return &r.Group
	case *kmsg.AddOffsetsToTxnRequest:
		return &r.Group
	case *kmsg.TxnOffsetCommitRequest:
		return &r.Group
	case *kmsg.ConsumerGroupHeartbeatRequest:
		return &r.Group
	case *kmsg.StreamsGroupHeartbeatRequest:
		return &r.Group
	case *kmsg.ShareGroupHeartbeatRequest:
		return &r.GroupID
	case *kmsg.ShareFetchRequest:
		return r.GroupID
	case *kmsg.ShareAcknowledgeRequest:
		return r.GroupID
	case *kmsg.AlterShareGroupOffsetsRequest:
		return &r.GroupID
	case *kmsg.DeleteShareGroupOffsetsRequest:
		return &r.GroupID
	}
	return nil
}

func groupNames(req kmsg.Request) []string {
	switch r := req.(type) {
	case *kmsg.FindCoordinatorRequest:
		if r.CoordinatorType == groupCoordinator {
			return r.CoordinatorKeys
		}
	case *kmsg.DescribeGroupsRequest:
		return r.Groups
	case *kmsg.DeleteGroupsRequest:
		return r.Groups
	case *kmsg.ConsumerGroupDescribeRequest:
		return r.Groups
	case *kmsg.StreamsGroupDescribeRequest:
		return r.Groups
	case *kmsg.ShareGroupDescribeRequest:
		return r.GroupIDs
	}
	return nil
}
