package server

import (
	"bytes"
	"encoding/hex"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/proxy"
	"lockstep/proxy/client"
)

// Fetch 12 has topic names, but @platformatic/kafka for Node.js sends a topic's id as text in place of the name, and
// expects the same in the response. Kafka from 3.1 on never sees that, because it serves versions with ids.

// idTextLen is how long an id is in hexadecimal digits with four dashes.
const idTextLen = 36

// nameTopics replaces such ids in the request by the topics' names.
func (f *fetchState) nameTopics() error {
	if f.r.Version != 12 || !mayHaveIDText(f.r.Body) {
		return nil
	}
	req, err := client.Parse[*kmsg.FetchRequest](&f.r.Request)
	if err != nil {
		return err
	}
	byID := f.view.TopicsByID()
	for i := range req.Topics {
		t := &req.Topics[i]
		if topic := byID[parseTopicID(t.Topic)]; topic != nil && f.view.Topics[t.Topic] == nil {
			if f.ids == nil {
				f.ids = make(map[string]string)
			}
			f.ids[topic.Name], t.Topic = t.Topic, topic.Name
		}
	}
	if f.ids == nil {
		return nil
	}
	return f.r.replace(req)
}

// parseTopicID returns the id that a text stands for, zeros if it is none.
func parseTopicID(text string) (id [16]byte) {
	digits := strings.ReplaceAll(text, "-", "")
	if len(text) != idTextLen || len(digits) != 2*len(id) {
		return proxy.NoTopicID
	}
	if _, err := hex.Decode(id[:], []byte(digits)); err != nil {
		return proxy.NoTopicID
	}
	return id
}

// mayHaveIDText is a quick test for a compact string that has the length and the dashes of an id.
func mayHaveIDText(body []byte) bool {
	for {
		at := bytes.IndexByte(body, idTextLen+1) // a compact string's length
		if at < 0 || len(body) < at+1+idTextLen {
			return false
		}
		text := body[at+1:]
		if text[8] == '-' && text[13] == '-' && text[18] == '-' && text[23] == '-' {
			return true
		}
		body = text
	}
}
