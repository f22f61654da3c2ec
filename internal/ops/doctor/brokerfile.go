package doctor

import (
	"context"
	"fmt"
	"net"

	"lockstep/configs"
	"lockstep/internal/ops/cutoff"
	"lockstep/internal/ops/kafkaconf"
	"lockstep/internal/ops/setup"
	"lockstep/internal/sys/shell"
)

// brokerFileCheck finds the protections that a migration by release 1.4.0 or earlier has removed. It has no finding unless the
// broker is a process of this machine whose file this user can read.
func brokerFileCheck(cfg configs.Config) Check {
	return Check{brokerFileName, func(context.Context) []Finding {
		file, err := openBrokerFile(cfg.Broker.BootstrapServer)
		if err != nil {
			return nil
		}
		return brokerFileFindings(file, cfg.Topics)
	}}
}

// brokerProcess returns the Kafka process of this machine that listens at an address.
func brokerProcess(address string) (int, error) {
	private, err := configs.ParseListener("BROKER://" + address)
	if err != nil {
		return 0, err
	}
	if !kafkaconf.IsLoopback(private.Host) && net.ParseIP(private.Host) == nil {
		return 0, fmt.Errorf("%s may be another machine", private.Host)
	}
	return cutoff.Process([]configs.Listener{private})
}

func openBrokerFile(address string) (*setup.BrokerFile, error) {
	pid, err := brokerProcess(address)
	if err != nil {
		return nil, err
	}
	path, err := cutoff.PropertiesFile(pid)
	if err != nil {
		return nil, err
	}
	return setup.OpenBrokerFile(path)
}

func brokerFileFindings(file *setup.BrokerFile, topics configs.Topics) (out []Finding) {
	if earlier := file.ForbadeDeletion(); earlier != "" && topics.DeleteTopicEnable {
		out = append(out, Finding{Severity: Warning, What: shell.Quote(earlier) + " has delete.topic.enable=false, and this node has no such setting",
			Why:  "clients can delete topics that were protected before the migration",
			Next: "set topics.delete_topic_enable: false on all nodes; if clients may delete topics now, remove the line from that file"})
	}
	for _, path := range file.PublicFiles() {
		out = append(out, Finding{Severity: Error, What: "every user of this machine can read the node's password in " + shell.Quote(path),
			Why:  "with that login they are super users of the broker",
			Next: fmt.Sprintf("give the file the broker's group, run chmod 640 %s, and change the password: %s", shell.Quote(path), changingThePassword)})
	}

	if out == nil {
		return ok("%s shows no protection that release 1.4.0 or earlier has removed", shell.Quote(file.Path))
	}
	return out
}

const changingThePassword = "docs/reference/init.md#the-nodes-password"
