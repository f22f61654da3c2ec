package controller

import (
	"slices"
	"strings"
	"testing"

	"lockstep/internal/replica/apply"
	"lockstep/internal/replica/repair"
)

// The tests write a node's copy of a topic with a letter for each partition: complete, outdated or empty
// (dispensable), wrong, being filled, or unknown.
var proofByLetter = map[byte]repair.PartitionProof{
	's': {Ready: true}, 'o': {Dispensable: true}, 'w': {}, 'f': {Filling: true}, '?': {Ready: true, Verified: -1},
}

// verdictOf says what one of the nodes does about its copy.
func verdictOf(nodes []string, self int, force bool) string {
	var held []localPartition
	var d apply.Damage
	var dispensable []int32
	for n, letter := range nodes[self] {
		p := localPartition{number: int32(n)}
		for id := range nodes {
			if id != self {
				p.others = append(p.others, int32(id))
			}
		}
		held = append(held, p)
		if letter != 's' {
			d.Partitions = append(d.Partitions, apply.PartitionStatus{Partition: p.number})
		}
		if letter == 'o' {
			dispensable = append(dispensable, p.number)
		}
	}
	t := newTally(held, d, dispensable, force)
	for _, id := range held[0].others {
		t.copies[id] = make(map[int32]peerCopy)
		for _, p := range held {
			t.copies[id][p.number] = judgeProof(map[int32]repair.PartitionProof{p.number: proofByLetter[nodes[id][p.number]]}, p)
		}
	}
	switch why, stuck := t.result(); {
	case stuck:
		return "frozen"
	case why != nil:
		return "waits"
	}
	return "rebuilds"
}

func TestWhatARebuildNeeds(t *testing.T) {
	for nodes, want := range map[string]string{ // of the first node
		"w s s": "rebuilds", "w w s": "frozen", "w ? s": "waits", "w f s": "waits", "w o s": "rebuilds", "w o o": "frozen", "w o ?": "waits",
		"o o s": "rebuilds", "o w s": "rebuilds", "o ? s": "rebuilds", "o o o": "frozen", "o f w": "frozen", "o f ?": "waits",
		"os so ss": "rebuilds", "os os ss": "rebuilds", "os s? ss": "waits", "os sw ss": "frozen", "os sf ss": "waits",
		"oss sos sso": "rebuilds", "os so oo": "waits", "oos oso soo": "frozen",
		"w s": "rebuilds", "os so": "frozen", "w": "frozen", "o": "frozen",
		"w s s s w": "rebuilds", "w s s w w": "frozen", "w s s o w": "rebuilds", "w s o o w": "frozen",
	} {
		if got := verdictOf(strings.Fields(nodes), 0, false); got != want {
			t.Errorf("%s: %s, want %s", nodes, got, want)
		}
	}
}

// In every state of three nodes with three partitions: no rebuild deletes the last complete copy, even by
// force. If copies are only outdated, none is frozen while another can be rebuilt, and one can unless
// each node has a partition's only complete copy.
func TestRebuildsOfEveryState(t *testing.T) {
	for state := range 19683 {
		var letters []byte
		for ; len(letters) < 9; state /= 3 {
			letters = append(letters, "sow"[state%3])
		}
		nodes := []string{string(letters[:3]), string(letters[3:6]), string(letters[6:])}
		if !slices.IsSorted(nodes) { // their order does not matter
			continue
		}
		var verdicts []string
		free := false
		for self, own := range nodes {
			if own == "sss" {
				continue
			}
			elsewhere := true
			for n := range own {
				elsewhere = elsewhere && (nodes[(self+1)%3][n] == 's' || nodes[(self+2)%3][n] == 's')
			}
			if by := verdictOf(nodes, self, true) == "rebuilds"; by != elsewhere {
				t.Fatalf("%v: node %d rebuilds by force: %t", nodes, self, by)
			}
			verdict := verdictOf(nodes, self, false)
			if verdict == "rebuilds" && !elsewhere {
				t.Fatalf("%v: node %d deletes the last copy", nodes, self)
			}
			verdicts, free = append(verdicts, verdict), free || elsewhere
		}
		if slices.Contains(letters, 'w') || len(verdicts) == 0 {
			continue
		}
		if slices.Contains(verdicts, "rebuilds") != free || slices.Contains(verdicts, "frozen") == free {
			t.Fatalf("%v: %v", nodes, verdicts)
		}
	}
}
