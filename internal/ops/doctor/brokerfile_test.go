package doctor

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"lockstep/configs"
	"lockstep/internal/ops/setup"
)

func TestWhatAnEarlierMigrationHasRemoved(t *testing.T) {
	const (
		before = "log.dirs=/data\ndelete.topic.enable=false\n"
		after  = before + "delete.topic.enable=true\nlistener.name.lockstep.plain.sasl.jaas.config=Login required password=\"hunter2\";\n"
	)
	path := filepath.Join(t.TempDir(), "server.properties")
	findings := func(mode os.FileMode, topics configs.Topics) []Finding {
		for name, text := range map[string]string{path: after, path + ".before-lockstep": before} {
			if err := errors.Join(os.WriteFile(name, []byte(text), mode), os.Chmod(name, mode)); err != nil {
				t.Fatal(err)
			}
		}
		file, err := setup.OpenBrokerFile(path)
		if err != nil {
			t.Fatal(err)
		}
		return brokerFileFindings(file, topics)
	}

	got := findings(0o644, configs.Default().Topics)
	if len(got) != 2 || !strings.Contains(got[0].Next, "topics.delete_topic_enable") || !strings.Contains(got[1].Next, "chmod 640") {
		t.Errorf("as 1.4.0 has left it: %+v", got)
	}
	if got := findings(0o640, configs.Topics{DeleteTopicEnable: false}); len(got) != 1 || got[0].Severity != OK {
		t.Errorf("after the advice: %+v", got)
	}
}
