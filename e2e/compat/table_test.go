//go:build e2e

package compat

import (
	_ "embed"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"

	"lockstep/e2e/harness"
)

// compatGap is something that is known not to work. The error must hold one of
// the texts, so that another failure is not taken for the known one.
type compatGap struct {
	client  string // begins with it; empty: every client
	feature string
	errors  []string
	why     string
	chance  bool // it may work as well, by luck: allowed for a client's own mistakes alone
}

// compatGaps is the list that a run is held to, in both directions: what fails
// must stand here, and what stands here must fail.
var compatGaps = []compatGap{
	{
		client: "franz-go", feature: "idempotent producer goes on when its topic is created again", errors: []string{"UNKNOWN_TOPIC_ID"},
		why: "the client fails the producer, with plain Kafka too",
	},
	{
		client: "kcat", feature: "idempotent producer goes on when its topic is created again", errors: []string{" records of kcat."},
		why: "the client reports success and sends nothing more, with plain Kafka too",
	},
	// Its send() keeps one response per broker over its tries. A partition that
	// moves to a broker which has answered already is never sent again, and
	// send() says that all is well (kafkajs 2.2.4, src/producer/sendMessages.js).
	{
		client: "kafkajs", feature: "idempotent produce and consume through a leader's kill -9", errors: []string{" records of kafkajs."}, chance: true,
		why: "a bug in kafkajs: it drops records whose partition moves to a broker that has already responded to the same send()",
	},
}

// compatTable is what became of every client and feature.
type compatTable struct {
	mu       sync.Mutex
	clients  []*compatClient
	features []*compatFeature
	cells    map[[2]string]error // by client id and feature name; nil: works
}

func newCompatTable(clients []*compatClient, features []*compatFeature) *compatTable {
	return &compatTable{clients: clients, features: features, cells: map[[2]string]error{}}
}

func (ct *compatTable) set(cl *compatClient, f *compatFeature, err error) {
	ct.mu.Lock()
	defer ct.mu.Unlock()
	ct.cells[[2]string{cl.id(), f.name}] = err
}

// gapOf returns the known gap that covers a cell.
func gapOf(cl *compatClient, feature string) *compatGap {
	for i, g := range compatGaps {
		if g.feature == feature && strings.HasPrefix(cl.id(), g.client) {
			return &compatGaps[i]
		}
	}
	return nil
}

func (g *compatGap) covers(err error) bool {
	return slices.ContainsFunc(g.errors, func(s string) bool { return strings.Contains(err.Error(), s) })
}

// judge fails the test for every cell that is not as the list of gaps has it.
func (ct *compatTable) judge(t *testing.T) {
	t.Helper()
	for _, cl := range ct.clients {
		for _, f := range ct.features {
			if err, ran := ct.cells[[2]string{cl.id(), f.name}]; ran {
				if wrong := verdict(gapOf(cl, f.name), err); wrong != nil {
					t.Errorf("%s, %s: %v", cl.id(), f.name, wrong)
				}
			}
		}
	}
}

// verdict returns what is wrong with a cell, given the gap known for it or nil.
func verdict(gap *compatGap, err error) error {
	switch {
	case errors.Is(err, errClientCannot), errors.Is(err, errNotRun):
		return nil
	case err == nil && gap != nil && !gap.chance:
		return errors.New("works now; take it off the list of known gaps")
	case err != nil && gap == nil:
		return err
	case err != nil && !gap.covers(err):
		return fmt.Errorf("fails otherwise than the known gap: %w", err)
	}
	return nil
}

// count says how much was run.
func (ct *compatTable) count() string {
	works, gaps, cannot := 0, 0, 0
	for _, err := range ct.cells {
		switch {
		case err == nil:
			works++
		case errors.Is(err, errClientCannot):
			cannot++
		default:
			gaps++
		}
	}
	return fmt.Sprintf("%d client features work, %d do not, %d the client does not have", works, gaps, cannot)
}

// markdown is the table with its footnotes. Cells that were not run are empty.
func (ct *compatTable) markdown() string {
	var b strings.Builder
	b.WriteString("| |")
	for _, cl := range ct.clients {
		fmt.Fprintf(&b, " %s %s |", cl.name, cl.version)
	}
	b.WriteString("\n|---|" + strings.Repeat("---|", len(ct.clients)) + "\n")
	notes := &footnotes{}
	for _, f := range ct.features {
		row, ran := "| "+f.name+" |", false
		for _, cl := range ct.clients {
			err, did := ct.cells[[2]string{cl.id(), f.name}]
			row += " " + cellText(cl, f, err, did, notes) + " |"
			ran = ran || did
		}
		if ran {
			b.WriteString(row + "\n")
		}
	}
	b.WriteString("\n" + notes.text())
	return b.String()
}

func cellText(cl *compatClient, f *compatFeature, err error, ran bool, notes *footnotes) string {
	switch {
	case !ran:
		return ""
	case err == nil:
		return "yes"
	case errors.Is(err, errClientCannot):
		return "– " + notes.add(err.Error())
	case errors.Is(err, errNotRun):
		return "not run " + notes.add(err.Error())
	}
	if gap := gapOf(cl, f.name); gap != nil {
		return "**no** " + notes.add(gap.why+" ("+f.name+")")
	}
	return "**no** " + notes.add("not a known gap ("+f.name+"): `"+strings.ReplaceAll(firstLine(err.Error()), "|", "/")+"`")
}

func firstLine(s string) string {
	s, _, _ = strings.Cut(s, "\n")
	if r := []rune(s); len(r) > 300 {
		return string(r[:300]) + "…"
	}
	return s
}

// footnotes are numbered in the order of their first use.
type footnotes struct{ all []string }

func (n *footnotes) add(s string) string {
	i := slices.Index(n.all, s)
	if i < 0 {
		n.all, i = append(n.all, s), len(n.all)
	}
	return fmt.Sprintf("[%d]", i+1)
}

func (n *footnotes) text() string {
	var b strings.Builder
	for i, s := range n.all {
		fmt.Fprintf(&b, "%d. %s\n", i+1, s)
	}
	return b.String()
}

// missingTable has what Kafka does and Lockstep does not.
//
//go:embed missing.md
var missingTable string

// compatDocument is the whole of docs/reference/compat.md. make old-clients writes the section oldClients.
func compatDocument(clients, tools, apps *compatTable, oldClients string) string {
	return fmt.Sprintf(`# Tested clients and features

This page is generated by `+"`make compat`"+` and `+"`make old-clients`"+`; do not edit it. The tests run three unmodified single-node brokers of Apache Kafka %s, each behind a Lockstep node. Every client connects to the nodes.

| Result | Meaning |
|---|---|
| yes | The feature works. After every step, the test reads all three brokers directly, compares every record byte for byte, and checks topics, configs and offsets. |
| **no** | The step fails. Its note gives the cause, which may lie in the client or in the test setup. |
| – | The client does not have the feature, with any broker. |

The tests cover only what these tables show. Kafka features that Lockstep does not support are listed [at the end](#what-does-not-work-yet). `+"`make strangers`"+` also runs the libraries' own test suites, and [known.txt](../../e2e/strangers/known.txt) explains the cases that fail.

## Client libraries

%s
%s## Apache Kafka's own tools

%sWith an authorizer, kafka-acls adds, lists and removes [ACLs](../operating/security.md) through any node. TestAccessReplicated tests that on brokers that have one.

## Applications

Each application is configured as its documentation describes for a cluster of three, with its defaults and the three nodes as bootstrap servers. The test runs a job, restarts the application midway, and checks the result on the brokers. The versions are %s.

%s### Web UIs and schema registries

Kafdrop is the only web UI that is tested. The test checks the brokers, in-sync replicas, topic configs, messages and consumer lag that Kafdrop shows. It also creates a topic, writes a record and deletes the topic through Kafdrop's forms. It does not cover TLS, SASL, the page of ACLs, the search of messages, a failover, or decoding with a schema registry. The tested jar was built from Kafdrop's source with newer patch releases of its Spring libraries, and without its Avro and Protobuf codecs for Confluent's registry.

Kafbat UI (Kafka UI), AKHQ, Redpanda Console and Confluent's Schema Registry are **not tested**. Karapace, which is tested, implements the REST API of Confluent's registry, and also keeps its schemas in a topic. In any UI, a function that needs one of the features in the next section fails.

## What does not work yet

Lockstep does not support the following Kafka features.

%s`, kafkaVersion(), clients.markdown(), oldClients, tools.markdown(), appVersions(), apps.markdown(), missingTable)
}

// kafkaVersion is the version of the brokers that ran.
func kafkaVersion() string {
	d, err := harness.SharedDist()
	if err != nil {
		return "(unknown)"
	}
	return d.Version
}
