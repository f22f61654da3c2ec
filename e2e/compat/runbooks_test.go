//go:build e2e

package compat

import (
	"context"
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	"lockstep/e2e/harness"
)

// runbookCases share one cluster. Each can also run alone.
var runbookCases = []struct {
	name     string
	fault    func(*site)
	page     string
	sections []string // the beginnings of their headings, in the order that the page gives
}{
	{"deleted-topic", (*site).deleteOrders, "deleted-topic", []string{"2.", "3.", "4."}},
	{"full-disk", (*site).fillDisks, "full-disk", []string{"1.", "3.", "4."}},
	{"one-retention", (*site).createClicks, "full-disk", []string{"Or keep its newer records"}},
	{"reboot", func(*site) {}, "reboot", []string{"Which broker", "Reboot"}},
	{"upgrade-kafka", (*site).upgradeKafka, "reboot", []string{"Go back"}},
	{"broker-backup", func(*site) {}, "broker-archive", []string{"Back up one"}},
	{"lost-machine", (*site).loseMachine, "lost-machine", []string{"1.", "2.", "3.", "4.", "5."}},
	{"lost-data-dir", (*site).loseDataDir, "lost-machine", []string{"If only `data_dir`", "4.", "5."}},
	{"lost-broker-disk", (*site).loseBrokersDisk, "lost-machine", []string{"If only the broker's", "5."}},
	{"lost-majority", (*site).loseMajority, "lost-majority", []string{"1.", "3.", "4.", "5."}},
	{"broker-restore", (*site).loseAllButAnArchive, "broker-archive", []string{"Restore a broker's"}}, // the new cluster has no backup
	{"add-node", func(*site) {}, "add-node", []string{"1.", "2.", "3.", "4."}},
	{"another-name", (*site).loseMachine, "lost-machine", []string{"If the new machine has another name"}},
}

// tutorialCase selects TestTutorial, which needs machines of its own.
const tutorialCase = "tutorial"

// TestRunbooks is make runbooks: it breaks a cluster of Kafka brokers, and heals it with the commands of a runbook as they
// stand. They must print what the page shows, and no acknowledged record may be lost.
//
// Environment: RUNBOOKS_ONLY, a regular expression on the cases' names.
func TestRunbooks(t *testing.T) {
	only := regexp.MustCompile(os.Getenv("RUNBOOKS_ONLY"))
	if only.String() == tutorialCase {
		t.Skip("RUNBOOKS_ONLY selects TestTutorial alone")
	}
	pages := map[string][]*shownCommand{}
	for _, page := range runbookPages {
		pages[page] = readRunbook(t, page)
	}

	harness.KafkaRelease(t, harness.NewestKafka) // the machines have no way to fetch it
	s := newSite(t)
	if s == nil {
		return
	}

	s.pages = pages
	ran := 0
	for _, c := range runbookCases {
		if !only.MatchString(c.name) {
			continue
		}

		healed := false
		t.Run(c.name, func(t *testing.T) {
			s.t = t
			c.fault(s)
			s.follow(pages[c.page], c.sections...)

			// The page goes on with a new node, which an earlier case may have added.
			if c.name == "another-name" && !s.host(4).runs("lockstep") {
				s.follow(pages["add-node"], "1.", "2.", "3.")
			}
			// The other pages count the partitions of orders alone.
			if c.name == "one-retention" {
				s.do(1, siteKafka+"/bin/kafka-topics.sh --bootstrap-server "+firstBroker+" --delete --topic clicks")
			}
			check(t, s.healed())
			if c.name == "upgrade-kafka" {
				s.wantKafka(2, harness.Kafka(t).Version)
			}
			s.resizeDisks("8g")
			healed = true
		})
		if !healed {
			t.Fatal("the cluster is not healed, so no further case can run")
		}
		ran++
	}

	if ran == 0 {
		t.Fatalf("no case matches %q", only)
	}
	for page, commands := range pages {
		for _, c := range commands {
			if ran == len(runbookCases) && !c.ran {
				t.Errorf("no case runs %q of %s, %q", c.line, page, c.heading)
			}
		}
	}
}

// follow runs the commands of some sections of a page.
func (s *site) follow(page []*shownCommand, sections ...string) {
	for _, section := range sections {
		found := false
		for _, c := range page {
			if strings.HasPrefix(c.heading, section) {
				found = true
				s.installKafka(c)
				s.enter(c)
			}
		}
		if !found {
			s.t.Fatalf("the page has no commands under %q", section)
		}
	}
}

var kafkaFlag = regexp.MustCompile(`--kafka (/opt/kafka_2\.13-([\d.]+))`)

// installKafka follows the runbooks' link "Install Kafka", if the command names a release that its machine does not have.
func (s *site) installKafka(c *shownCommand) {
	named := kafkaFlag.FindStringSubmatch(c.line)
	if named == nil {
		return
	}

	shownVersion := strings.TrimPrefix(siteKafka, "/opt/kafka_2.13-")
	commands := strings.ReplaceAll(strings.Join(kafkaInstallation(s.t), "\n"), shownVersion, named[2])
	if out, err := s.output(s.hosts[c.machine], "test ! -d "+named[1]+" || exit 0\n"+commands); err != nil {
		s.t.Fatalf("install Kafka %s on %s: %v\n%s", named[2], c.machine, err, out)
	}
}

// enter runs a command once. Only the first look at a fault is repeated, because the nodes notice it one by one.
func (s *site) enter(c *shownCommand) {
	began := time.Now()
	c.ran = true

	out, err := s.output(s.hosts[c.machine], c.line)
	if c.line == "sudo lockstep status" {
		ctx, cancel := context.WithTimeout(s.t.Context(), 20*time.Second)
		defer cancel()

		// It fails on a broken cluster. What it prints is judged below.
		err = nil
		_ = harness.WaitUntil(ctx, 500*time.Millisecond, func(context.Context) error {
			out, _ = s.output(s.hosts[c.machine], c.line)
			return c.foundIn(out)
		})
	}

	s.t.Logf("%s$ %s    (%s)\n%s", c.machine, c.line, time.Since(began).Round(100*time.Millisecond), out)
	if err != nil {
		s.t.Fatalf("%q: %v", c.heading, err)
	}
	if err := c.foundIn(out); err != nil {
		s.t.Errorf("%q: %v", c.heading, err)
	}
}
