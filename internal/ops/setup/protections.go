package setup

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"path/filepath"
	"slices"
	"strings"

	"lockstep/configs"
	"lockstep/internal/adopt/brokersettings"
	"lockstep/internal/adopt/ignored"
	"lockstep/internal/kafkaconfig/synonyms"
	"lockstep/internal/ops/kafkaconf"
	"lockstep/internal/sys/smallfile"
)

// givenUpFile lists, in the folder of node 1, what the operator has given up at init. The broker is checked again when its file is
// changed, because init may not have seen all of its settings.
const givenUpFile = "given-up.txt"

// checkProtections fails if the cluster would be less safe than the broker in a way that the operator has not accepted.
func (p *Plan) checkProtections(b *Broker, givenUp []string) error {
	lost := brokersettings.LostProtections(b.Settings, p.listenerNames())
	maps.Copy(lost, b.lostQuotas)

	var private []string
	for _, l := range p.Listeners {
		if l.Allowed != nil {
			private = append(private, fmt.Sprintf("%q at port %d", l.Name, l.published()))
		}
	}
	if private != nil && p.hidesClients() {
		lost["allowed_clients"] = "Rootless container engines and Docker Desktop hide the clients' addresses, so these private listeners " +
			"would be open to the network: " + strings.Join(private, ", ") + ". Protect their ports with a firewall, or leave them out of --listeners."
	}
	return lost.Check(givenUp)
}

func (p *Plan) listenerNames() (names []string) {
	for _, l := range p.Listeners {
		names = append(names, l.Name)
	}
	return names
}

func (t tree) putGivenUp(n Node, names []string) {
	if len(names) > 0 {
		t[filepath.Join(n.Folder(), givenUpFile)] = []byte(strings.Join(names, "\n") + "\n")
	}
}

// checkBrokerFile checks a file that is about to get Lockstep's lines. A broker without clients has only delete.topic.enable to
// lose, which those lines override.
func (in *installer) checkBrokerFile(settings kafkaconf.Properties) error {
	if in.inService() {
		return in.checkProtections(settings, brokersettings.Losses{})
	}
	return in.checkLosses(settings, brokersettings.Losses{})
}

// checkProtections is the check of init, for the settings that the broker has when it is migrated. lost are further losses.
func (in *installer) checkProtections(settings kafkaconf.Properties, lost brokersettings.Losses) error {
	maps.Copy(lost, brokersettings.LostProtections(settings, takenOver(settings, in.cfg)))
	return in.checkLosses(settings, lost)
}

// checkLosses adds delete.topic.enable to lost if the node would not keep it, and fails unless all of them are given up.
func (in *installer) checkLosses(settings kafkaconf.Properties, lost brokersettings.Losses) error {
	atInit, err := smallfile.Read(filepath.Join(in.Folder, givenUpFile))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}

	if disablesDeletion(settings) && in.cfg.Topics.DeleteTopicEnable {
		lost[synonyms.DeleteTopicEnable] = "Clients could delete topics. To prevent that, set topics.delete_topic_enable: false in " + configFile + "."
	}
	return lost.Check(append(strings.Fields(string(atInit)), in.GiveUp...))
}

// takenOver returns the names of the broker's listeners whose ports the node has.
func takenOver(settings kafkaconf.Properties, node configs.Config) (names []string) {
	clients, _, _ := settings.Listeners() // editBrokerFile refuses a file whose listeners cannot be read
	for _, own := range clients {
		if slices.ContainsFunc(node.Listeners, func(l configs.Listener) bool { return l.Port == own.Bound.Port }) {
			names = append(names, own.Name)
		}
	}
	return names
}

// CheckProtections fails if the running broker or its file has a protection that the cluster would not keep, unless the operator
// has given it up.
func (n *FirstNode) CheckProtections(ctx context.Context, f *BrokerFile, b ignored.Broker) error {
	running, err := ignored.SettingsInUse(ctx, b)
	if err != nil {
		return fmt.Errorf("read the broker's settings: %s", err.Error()) // its cause would get advice on the admin port
	}
	lost, err := ignored.LostQuotas(ctx, b)
	if err != nil {
		return errors.New(err.Error())
	}

	settings := resolvedSettings(f.raw)
	maps.Copy(settings, running)
	return n.in.checkProtections(settings, lost)
}
