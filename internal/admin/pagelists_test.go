package admin

import (
	"context"
	"fmt"
	"html"
	"net/http"
	"net/url"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"lockstep/internal/admin/inventory"
)

// fixedLists has the details of one topic and one group.
type fixedLists struct {
	topics inventory.TopicList
	topic  inventory.TopicDetail
	group  inventory.GroupDetail
}

func (l *fixedLists) Topics() inventory.TopicList { return l.topics }

func (l *fixedLists) Groups() inventory.GroupList {
	return inventory.GroupList{Groups: []inventory.Group{l.group.Group}}
}

func (l *fixedLists) Topic(string) (inventory.TopicDetail, error) { return l.topic, nil }
func (l *fixedLists) Group(string) (inventory.GroupDetail, error) { return l.group, nil }

func pageOfLists(l *fixedLists) *page {
	p := newPage(offlineStatus(), pageNow)
	p.Lists.topicsAndGroups = l
	return p
}

func TestPageListsAreCutIntoPages(t *testing.T) {
	l := new(fixedLists)
	for i := range int32(990) {
		l.topics.Topics = append(l.topics.Topics, inventory.Topic{Name: fmt.Sprintf("t%03d", i), SizeBytes: new(int64(i))})
		l.topic.Partitions = append(l.topic.Partitions, inventory.Partition{Partition: i})
		l.group.Partitions = append(l.group.Partitions, inventory.GroupPartition{Topic: "t", Partition: i})
		l.group.Members = append(l.group.Members, inventory.Member{})
	}

	for query, want := range map[string][]string{
		"":                          {"990 topics"},
		"view=topics":               {"Complete t000 0 0 B –", "1 to 25 of 990 Next"},
		"view=topics&topics-page=2": {"Complete t025", "26 to 50 of 990 Previous Next"},
		"view=topics&topics-page=99999999999999999999": {"976 to 990 of 990 Previous Read-only"},
		"view=topics&topics-page=-1&sort=x":            {"Complete t000"},
		"view=topics&sort=Size":                        {"Complete t989"},
		"view=topics&sort=Size&q=+T1":                  {"Complete t199", "1 to 25 of 100"},
		"view=topics&q=x":                              {"No name has this text"},
		"topic=t":                                      {"Complete 0 – – – – group 0 ✕ none", "1 to 25 of 990"},
		"group=&members-page=2":                        {"1 to 25 of 990", "26 to 50 of 990"},
	} {
		body := renderedView(t, pageOfLists(l), query)
		wantText(t, body, want...)

		if len(body) > 64<<10 {
			t.Errorf("?%s has %d bytes", query, len(body))
		}
		if l.topics.Topics[0].Name != "t000" {
			t.Fatalf("?%s has changed the shared list", query)
		}
	}
}

func TestPageListsGuessNothingWithoutAMajority(t *testing.T) {
	l := new(fixedLists)
	l.topics.Origin = inventory.Origin{Stale: true, Warnings: []string{"may be outdated"}}
	l.topics.Topics = []inventory.Topic{{Name: "t", PartitionCount: 1, RaftGroups: []uint32{2}, ReplicaCount: 3}}
	l.topic.Stale = true
	l.topic.Partitions = []inventory.Partition{{RaftGroup: 2}}

	wantText(t, renderedView(t, pageOfLists(l), "view=topics"), "may be outdated", "t 1 – – group 2 – –")
	wantText(t, renderedView(t, pageOfLists(l), "topic=t"), "Under-replicated – Without a leader –", "– group 2 – –")
}

func TestPageMarksTopicsThatRefuseProducers(t *testing.T) {
	for _, c := range []struct{ full, stale, marked bool }{{full: true, marked: true}, {full: true, stale: true}, {}} {
		l := new(fixedLists)
		l.topic.Topic = inventory.Topic{Name: "t", Leaders: []int32{1}, DisksFull: c.full}
		l.topics.Topics = []inventory.Topic{l.topic.Topic}
		l.topic.Stale = c.stale
		l.topics.Stale = c.stale

		for _, query := range []string{"view=topics", "topic=t"} {
			if strings.Contains(renderedView(t, pageOfLists(l), query), "disks full") != c.marked {
				t.Errorf("?%s does not agree with %+v", query, c)
			}
		}
	}
}

func TestPageListsKeepNamesAsText(t *testing.T) {
	const name = "\"><img src=x>\u202e\xff"
	l := new(fixedLists)
	l.topics.Topics = []inventory.Topic{{Name: name}}
	l.group.Name = name
	l.group.Members = []inventory.Member{{ID: name, InstanceID: name, ClientID: name, Host: name}}
	l.group.Partitions = []inventory.GroupPartition{{Topic: name, Members: []int{0}}}

	for _, query := range []string{"?", "?view=topics", "?view=groups&q=%22><img&sort=%22><img", pageURL("topic", name), pageURL("group", name)} {
		body := renderedView(t, pageOfLists(l), query[1:])
		wantText(t, body, `&lt;img src=x&gt;\u202e\xff`)

		for _, raw := range []string{"<img", "\u202e", "\xff"} {
			if strings.Contains(body, raw) {
				t.Errorf("%s has %q", query, raw)
			}
		}
	}
}

func TestPageShowsNamesAsTheyAreAndFindsThem(t *testing.T) {
	for name, shown := range map[string]string{
		`DOMAIN\app`:       `DOMAIN\app`,
		`the "new" one`:    `the "new" one`,
		"سفارش\u200cها":    "سفارش\u200cها",
		"注文\u3000処理":       "注文\u3000処理",
		"bil\u200cling":    `"bil\u200cling"`,
		"billing\u202e":    `"billing\u202e"`,
		"billing ":         `"billing "`,
		"two\nlines":       `"two\nlines"`,
		`"two\nlines"`:     `"\"two\\nlines\""`,
		"not UTF-8 \xff !": `"not UTF-8 \xff !"`,
	} {
		l := new(fixedLists)
		l.group.Name = name

		for _, filter := range []string{"", name, shown} {
			body := renderedView(t, pageOfLists(l), "view=groups&q="+url.QueryEscape(filter))
			if got := captured(`href="\?group=[^"]*">([^<]*)</a>`, body); len(got) != 1 || html.UnescapeString(got[0]) != shown {
				t.Errorf("the filter %q shows the group %q as %q, want %q", filter, name, got, shown)
			}
		}
	}
}

func TestPageExplainsAnOffsetBeyondTheLogEnd(t *testing.T) {
	l := new(fixedLists)
	l.group.Partitions = []inventory.GroupPartition{{Topic: "t", Offset: new(int64(500)), EndOffset: new(int64(100)), Lag: new(int64(-400))}}

	wantText(t, renderedView(t, pageOfLists(l), "group=g"), "t/0 500 100 0 the offset is 400 beyond the end")
}

// hangingInventory has only an earlier snapshot.
type hangingInventory struct{}

func (hangingInventory) Snapshot(ctx context.Context) (*inventory.Snapshot, error) {
	<-ctx.Done()
	return new(inventory.Snapshot), ctx.Err()
}

func TestPageListsDoNotWaitForAHangingPeer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &Server{cluster: &Cluster{Inventory: hangingInventory{}}}
		begin := time.Now()
		lists := s.listsFor(mustRequest(t, http.MethodGet, "/"), viewOverview)

		if lists.topicsAndGroups == nil || time.Since(begin) > time.Second {
			t.Errorf("got %v after %v", lists, time.Since(begin))
		}
	})
}
