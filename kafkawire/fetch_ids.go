package kafkawire

import "fmt"

// From version 13 on, Fetch names topics by their ids. The ids that clients know are the cluster's, and a broker has its own or
// none. So a broker is always asked by name. A response of version 12 becomes one of a later version if its names are replaced by
// the ids: the later versions add only tagged fields.

const (
	// LastFetchByName is the newest version of Fetch that has topic names.
	LastFetchByName = 12
	// TopicIDLen is the length of a topic id in bytes.
	TopicIDLen = 16
)

// TopicIDOf returns the id of a topic in a broker's response, and false if the response should not have that topic.
type TopicIDOf func(name []byte) (id [TopicIDLen]byte, expected bool)

// GrowthByID returns by how many bytes a response grows if an id replaces this name. It is negative for a long name.
func GrowthByID(name string) int {
	w := fetchWalk{flexible: true}
	var length [5]byte
	return TopicIDLen - len(w.appendLength(length[:0], len(name))) - len(name)
}

// FetchTopicCount returns the number of topics in a response of version 12 that begins with head, or -1 if head is too short.
func FetchTopicCount(head []byte) int {
	w := newFetchWalk(LastFetchByName, head)
	w.responseHead()
	count := w.length(w.flexible)
	if w.err != nil {
		return -1
	}
	return count
}

// AppendFetchResponseByID appends the body of a Fetch response of version 12, with ids in place of its topic names. It returns
// ErrMalformed.
func AppendFetchResponseByID(dst, body []byte, idOf TopicIDOf) ([]byte, error) {
	w := newFetchWalk(LastFetchByName, body)
	w.responseHead()
	copied := 0
	for range w.array(w.flexible, minFetchRespTopic) {
		dst = append(dst, body[copied:w.pos]...)
		id, expected := idOf(w.topic())
		if !expected {
			w.fail("the topic was not requested")
		}
		dst = append(dst, id[:]...)
		copied = w.pos

		for range w.array(w.flexible, minFetchRespPart) {
			w.responsePartition(nil)
		}
		w.skipTags()
		if w.err != nil {
			break
		}
	}

	w.skipTags()
	if err := w.end(); err != nil {
		return nil, fmt.Errorf("put topic ids into a fetch response: %w", err)
	}
	return append(dst, body[copied:]...), nil
}
