package main

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"lockstep/configs"
	"lockstep/internal/admin/inventory"
	"lockstep/internal/testkit/weakbroker"
)

// serveResult plays a node. Without a result it is one that lacks the routes.
func serveResult(t *testing.T, result any) string {
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if result == nil {
			http.NotFound(w, r)
			return
		}
		_ = json.NewEncoder(w).Encode(result)
	}))
	t.Cleanup(s.Close)
	return s.Listener.Addr().String()
}

func printsRows(t *testing.T, addr, command string, rows ...string) string {
	t.Helper()
	out, _, err := runCommand(rootCommand(), append(strings.Fields(command), "--admin", addr)...)
	if err != nil {
		t.Fatal(err)
	}

	for _, row := range rows {
		if !strings.Contains(strings.Join(strings.Fields(out), " "), row) {
			t.Errorf("%s lacks %q:\n%s", command, row, out)
		}
	}
	return out
}

func TestUnknownIsNeitherZeroNorNone(t *testing.T) {
	zero := new(int64)
	topic := inventory.TopicDetail{
		Name: "t", PartitionCount: 2, RaftGroups: []uint32{0}, Leaders: []int32{2}, ReplicaCount: 1, Leaderless: 1,
		Partitions: []inventory.Partition{{Replicas: []int32{2}}, {Partition: 1, Leader: new(int32(2)), Replicas: []int32{2}, Complete: []int32{2},
			StartOffset: zero, EndOffset: zero, SizeBytes: zero, RecordsPerSecond: new(0.067)}}}
	printsRows(t, serveResult(t, topic), "topics t", "t 2 ? ? 0 2 0/1 1 without a leader", "0 0 - 2 - ? ? ? ?", "1 0 2 2 2 0 0 0 B 0.1")

	groups := inventory.GroupList{Groups: []inventory.Group{{Name: "stale"},
		{Name: "new", MemberCount: new(1), OffsetCount: new(0)}, {Name: "done", MemberCount: new(0), OffsetCount: new(1), Lag: zero}}}
	printsRows(t, serveResult(t, groups), "groups", "stale ? ?", "new 1 -", "done 0 0")

	group := inventory.GroupDetail{OffsetCount: new(1), Members: []inventory.Member{{ID: "m"}},
		Partitions: []inventory.GroupPartition{{Topic: "a", Offset: zero}, {Topic: "b", StartOffset: zero, EndOffset: zero, Members: []int{0}}}}
	printsRows(t, serveResult(t, group), "groups g", "a 0 0 ? ? ? -", "b 0 - 0 0 - m")
}

func TestNamesOfGroupsStayText(t *testing.T) {
	const name = "a\x1b[2J\t\r\n\x7f\u009b\u202e\U000e0001é"
	addr := serveResult(t, inventory.GroupDetail{Name: name,
		Members:    []inventory.Member{{ID: name, InstanceID: name, ClientID: name, Host: name}, {ID: strings.Repeat("x", 30_000)}},
		Partitions: []inventory.GroupPartition{{Topic: name, Members: []int{0}}}})

	table := printsRows(t, addr, "groups g", strconv.Quote(name), `x"...`)
	raw := printsRows(t, addr, "groups g -o json")
	if strings.ContainsFunc(table+raw, func(r rune) bool { return r != '\n' && !strconv.IsPrint(r) }) || strings.Count(table, "\n") != 9 {
		t.Errorf("%q\n%.500q", table, raw)
	}

	var got inventory.GroupDetail
	if err := json.Unmarshal([]byte(raw), &got); err != nil || got.Name != name {
		t.Errorf("JSON has %q: %v", got.Name, err)
	}

	list := serveResult(t, inventory.GroupList{Groups: []inventory.Group{{Name: name}, {Name: "$(id)"}, {Name: "plain"}}})
	offered, _, _ := runCommand(rootCommand(), "__complete", "groups", "--admin", list, "")
	if !strings.HasPrefix(offered, "plain\n:") {
		t.Errorf("completions: %q", offered)
	}
}

func TestTopicsPrefersACurrentNode(t *testing.T) {
	failing := serveResult(t, nil)
	stale := serveResult(t, inventory.TopicList{Stale: true, Topics: []inventory.Topic{{Name: "before"}}})
	current := serveResult(t, inventory.TopicList{Topics: []inventory.Topic{{Name: "now"}}})

	printsRows(t, failing+","+stale+","+current, "topics", "now")
	printsRows(t, stale+","+failing, "topics", "before 0 ? ? ? ?/0 ?")

	_, code, err := runCommand(topicsCommand(), "--admin", failing)
	if code != exitFailed || !strings.Contains(err.Error(), "404") {
		t.Errorf("exit %d: %v", code, err)
	}
}

func TestTopicsAndGroupsBehindACLs(t *testing.T) {
	if testing.Short() {
		t.Skip("long: three nodes in real time")
	}

	token := filepath.Join(t.TempDir(), "token")
	writeFile(t, token, []byte("0123456789abcdef"))
	c := startConfigured(t, 3, func(cfg *configs.Config) { cfg.Admin.TokenFile = token }, weakbroker.LaxAuthorizer)
	c.awaitOutput(3, statusCommand, []string{"--output", "json", "--token-file", token}, 0, `"authorizer": ?"required"`)
	c.createTopic(1, "payroll", 3)

	for _, id := range []int32{1, 3} {
		c.prints(id, topicsCommand, nil, exitFailed, "with sudo .* --token-file")
		c.prints(id, groupsCommand, []string{"none"}, exitFailed, "with sudo .* --token-file")
		c.awaitOutput(id, topicsCommand, []string{"--token-file", token}, 0, `payroll +3 +0 B .* 2/2 +-`)
	}
	c.awaitOutput(3, groupsCommand, []string{"none", "--token-file", token}, exitFailed, `group "none" does not exist`)
}

func TestTopicsExplainsItsCells(t *testing.T) {
	list := inventory.TopicList{Topics: []inventory.Topic{{Name: "t", DisksFull: true, SizeBytes: new(int64)}}}
	printsRows(t, serveResult(t, list), "topics", "disks full: producers are refused")
	if unknownCellNotes(list) == nil {
		t.Error("the unknown rate is not explained")
	}

	list.Topics[0].RecordsPerSecond = new(float64)
	if notes := unknownCellNotes(list); notes != nil {
		t.Errorf("everything is known: %q", notes)
	}
}
