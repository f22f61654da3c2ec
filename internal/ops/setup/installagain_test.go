package setup

import (
	"os"
	"strings"
	"testing"

	"lockstep/internal/ops/kafkaconf"
)

// The operator has edited the broker's file since the first Install.
func TestInstallAgainKeepsTheOperatorsLines(t *testing.T) {
	for name, tt := range map[string]struct{ old, edited, after, refusal string }{
		"a line follows":       {after: "added=1\n"},
		"no empty line":        {old: "\n\n" + blockBegin, edited: "\n" + blockBegin, after: "added=1\n"},
		"a backslash":          {old: "last=line", edited: "last=line\\", after: "added=1\n"},
		"a mark in a value":    {old: "last=line", edited: "x=" + blockBegin + "\nlast=line", after: "added=1\n"},
		"the end is deleted":   {old: blockEnd, after: "added=1\n", refusal: "once each"},
		"a line is overridden": {after: "delete.topic.enable=false\n", refusal: `"delete.topic.enable" differs`},
		"a line is inside":     {old: blockEnd, edited: "added=1\n" + blockEnd, refusal: `"added" differs`},
	} {
		t.Run(name, func(t *testing.T) {
			s := newSite(t, plainBroker+"last=line\n").create()
			o := InstallOptions{Folder: s.file(1, ""), BrokerFile: s.Source.File, Group: -1}
			must(Install(o))
			edited := strings.Replace(string(must(os.ReadFile(o.BrokerFile))), tt.old, tt.edited, 1) + tt.after
			write(t, o.BrokerFile, edited)
			if _, err := Install(o); tt.refusal != "" {
				wantError(t, err, tt.refusal)
				wantText(t, strings.TrimSpace(edited), string(must(os.ReadFile(o.BrokerFile))))
			} else if err != nil {
				t.Fatal(err)
			} else {
				wantLines(t, must(kafkaconf.Read(o.BrokerFile)), "last=line\nadded=1")
			}
			o.Force = true
			if _, err := Install(o); (err != nil) != (tt.refusal == "once each") {
				t.Errorf("with --force: %v", err)
			}
		})
	}
}

func TestInstallLeavesNoSecretReadable(t *testing.T) {
	s := newSite(t, plainBroker).create()
	o := InstallOptions{Folder: s.file(2, ""), Group: os.Getgid()}
	must(Install(o))
	if err := os.Chmod(s.installed(2, tokenFile), 0o644); err != nil {
		t.Fatal(err)
	}
	must(Install(o))
	write(t, s.file(2, nodeCert), string(must(os.ReadFile(s.file(2, nodeCert))))+string(must(os.ReadFile(s.file(2, nodeKey)))))
	o.Certificates = true
	must(Install(o))
	for _, name := range []string{tokenFile, nodeCert} {
		if got := mode(s.installed(2, name)); got != 0o640 {
			t.Errorf("%s has the mode %o", name, got)
		}
	}
}

func TestInstallRefusesCertificatesOfAnotherInit(t *testing.T) {
	s, other := newSite(t, plainBroker).create(), newSite(t, plainBroker)
	other.Root = s.Root
	must(Install(InstallOptions{Folder: s.file(2, ""), Group: -1}))
	before := contents(s.Root)
	_, err := Install(InstallOptions{Folder: other.create().file(2, ""), Group: -1, Certificates: true})
	wantError(t, err, "another lockstep init")
	same(t, before, contents(s.Root))
}

func TestSetValuesStayText(t *testing.T) {
	for _, value := range []string{"null", "~", "*a", "[a"} {
		s := newSite(t, plainBroker)
		s.Sets = []string{"node.rack=" + value}
		wantText(t, value, s.create().config(1).Node.Rack)
	}
}
