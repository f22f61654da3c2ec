package client

import (
	"github.com/twmb/franz-go/pkg/kerr"

	"lockstep/proxy"
)

// NamesOf returns the topics' names for their ids, "" where there is no such topic, and the error of those. Only
// the connection's reader may call it. The connection remembers them, so most requests need not visit all topics.
func (r *Request) NamesOf(ids [][16]byte) (names []string, unknown int16) {
	names = make([]string, len(ids))
	if v := r.Cluster.View(); !r.findNames(v, ids, names) {
		v = r.ViewFor(r.Context, func(*proxy.View) bool { return false })
		if r.findNames(v, ids, names); v.MayLackID() {
			return names, kerr.NotLeaderForPartition.Code
		}
	}
	return names, kerr.UnknownTopicID.Code
}

func (c *Conn) findNames(v *proxy.View, ids [][16]byte, names []string) (all bool) {
	if c.topicNames == nil || len(c.topicNames) > 2*len(v.Topics)+1 { // most are deleted
		c.topicNames = make(map[[16]byte]string)
	}
	var byID map[[16]byte]*proxy.Topic
	all = true
	for i, id := range ids {
		t := v.Topics[c.topicNames[id]]
		if t == nil || t.KafkaID != id {
			if byID == nil {
				byID = v.TopicsByID()
			}
			if t = byID[id]; t == nil {
				names[i], all = "", false
				continue
			}
			c.topicNames[id] = t.Name
		}
		names[i] = t.Name
	}
	return all
}
