package admin

import (
	"regexp"
	"strings"
	"testing"

	"lockstep/internal/admin/inventory"
	"lockstep/internal/cluster/status"
)

// The style hides the notices by their ids, and would hide a card that has the same.
func TestNoIDOfThePageStandsTwice(t *testing.T) {
	for _, view := range []string{viewOverview, viewTopics, viewGroups, viewRaft} {
		seen := make(map[string]bool)
		for _, id := range regexp.MustCompile(` id="[^"]+"`).FindAllString(renderedView(t, newPage(offlineStatus(), pageNow), "view="+view), -1) {
			if seen[id] {
				t.Errorf("view %s has%s twice", view, id)
			}
			seen[id] = true
		}
	}
}

func TestPageWithoutScriptReloadsItsOwnView(t *testing.T) {
	body := renderedView(t, newPage(offlineStatus(), pageNow), `last=5m&q=a"b`)
	if want := `content="5; url=?last=5m&amp;q=a%22b"`; !strings.Contains(body, want) {
		t.Errorf("the page lacks %s", want)
	}
}

func TestPageCountsTheNodesThatItCallsUp(t *testing.T) {
	st := offlineStatus()
	for i := range st.Nodes {
		n := &st.Nodes[i]
		n.Alive = true
		n.Silent = 0
		n.State = status.NodeUp
		n.Problem = "it has just started"
	}
	if up := newPage(st, pageNow).nodesUp(); up != len(st.Nodes) {
		t.Errorf("%d of %d nodes count as up", up, len(st.Nodes))
	}
}

type listsWithoutTopics struct{ *fixedLists }

func (listsWithoutTopics) Topic(string) (inventory.TopicDetail, error) {
	return inventory.TopicDetail{}, inventory.ErrNotFound
}

func TestPageOfAMissingTopicLinksToItsRunbook(t *testing.T) {
	p := newPage(offlineStatus(), pageNow)
	p.Lists = pageLists{listsWithoutTopics{new(fixedLists)}}
	if body := renderedView(t, p, "view=topics&topic=orders"); !strings.Contains(body, `href="docs/operating/deleted-topic.md"`) {
		t.Errorf("the page says: %s", visible(body))
	}
}

// Raft's own entries are committed but never applied, so the commit index can be ahead of a broker that has no lag.
func TestRaftViewExplainsTheLagByTheAppliedIndex(t *testing.T) {
	st := offlineStatus()
	st.Groups = []status.Group{{Members: []status.Replica{{Node: 1, Role: "candidate", Commit: 31, Applied: 23, Broker: 23}}}}
	wantText(t, renderedView(t, newPage(st, pageNow), "view="+viewRaft),
		"broker trails the highest applied index of any node", "commit 31 · applied 23 broker 23 · lag 0")
}
