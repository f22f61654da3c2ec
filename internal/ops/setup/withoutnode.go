package setup

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"time"

	"lockstep/configs"
	"lockstep/internal/kafkaconfig/synonyms"
	"lockstep/internal/ops/kafkaconf"
)

// ErrOwnListeners means that only the operator can give the broker the listeners that its clients need.
var ErrOwnListeners = errors.New("leave with --nodes-only, and then give the broker its listeners yourself")

// WithoutNode returns the content with which the broker serves the node's clients itself. wasInService says that it did so before
// the migration, and gets its own settings back. Any other broker gets the node's listeners.
func (f *BrokerFile) WithoutNode(node configs.Config, wasInService bool) (content []byte, err error) {
	if wasInService {
		content, err = f.Restored(node)
	} else {
		content, err = f.withNodesListeners(node)
	}
	if err != nil {
		return nil, err
	}

	content = withDeletionOf(node, content)
	if err := f.checkListeners(resolvedSettings(content), node); err != nil {
		return nil, fmt.Errorf("%s without Lockstep's lines: %w", f.Path, err)
	}
	return content, nil
}

// withDeletionOf forbids the broker to delete topics if the node does.
func withDeletionOf(node configs.Config, content []byte) []byte {
	if node.Topics.DeleteTopicEnable || disablesDeletion(resolvedSettings(content)) {
		return content
	}
	added := []string{"", "", kafkaconf.Line(synonyms.DeleteTopicEnable, "false"), ""}
	return slices.Concat(content, []byte(strings.Join(added, lineEnd(content))))
}

func disablesDeletion(settings kafkaconf.Properties) bool {
	return strings.EqualFold(settings[synonyms.DeleteTopicEnable], "false")
}

// checkListeners fails unless the broker would serve the node's clients, and nobody else. What the operator has closed or secured
// since the migration must not become open again.
func (f *BrokerFile) checkListeners(future kafkaconf.Properties, node configs.Config) error {
	clients, _, err := future.Listeners()
	if err != nil {
		return err
	}

	for _, l := range node.Listeners {
		i := slices.IndexFunc(clients, func(own kafkaconf.Listener) bool { return own.Bound.Port == l.Port })
		if i < 0 || clients[i].Protocol != l.SecurityProtocol() {
			return fmt.Errorf("the broker would have no %s listener at port %d, where the node has one: %w", l.SecurityProtocol(), l.Port, ErrOwnListeners)
		}
		if why := whyMoreOpen(future, clients[i], node, l); why != "" {
			return fmt.Errorf("the listener %s %s: %w", clients[i].Name, why, ErrOwnListeners)
		}
		if err := checkKeystore(future, clients[i]); err != nil {
			return err
		}
		clients = slices.Delete(clients, i, i+1)
	}

	current, _, _ := resolvedSettings(f.raw).Listeners() // without them the check is only stricter
	for _, own := range clients {
		isOpenNow := slices.ContainsFunc(current, func(l kafkaconf.Listener) bool { return l.Bound == own.Bound && l.Protocol == own.Protocol })
		if !isOpenNow && !kafkaconf.IsLoopback(own.Bound.Host) {
			return fmt.Errorf("the broker would open port %d, which the node does not have: %w", own.Bound.Port, ErrOwnListeners)
		}
	}
	return nil
}

// whyMoreOpen says whom a broker's listener would admit that the node's does not. It returns "" if there is nobody.
func whyMoreOpen(future kafkaconf.Properties, own kafkaconf.Listener, node configs.Config, l configs.Listener) string {
	allowed, limited := node.AllowedAt(l.Name)
	admitsPrivate := slices.Contains(allowed.Networks, netip.MustParsePrefix(privateNetworks[0])) // as init writes for a private address
	switch {
	case l.Encrypted() && node.SSL.ClientAuth == configs.ClientAuthRequired && future.ClientAuth(own) != configs.ClientAuthRequired:
		return "would not require a client certificate"
	case kafkaconf.IsLoopback(own.Bound.Host):
	case limited && !allowed.Everyone() && !(admitsPrivate && isPrivate(own.Bound.Host)):
		return "would admit clients that allowed_clients keeps out"
	case own.Bound.Host != l.Host && !(kafkaconf.Endpoint{Host: l.Host}).Everywhere():
		return "would listen on other addresses than " + l.Host
	}
	return ""
}

// checkKeystore finds what has happened to a keystore that no client has used since the migration. A store that only Java can read
// passes.
func checkKeystore(future kafkaconf.Properties, own kafkaconf.Listener) error {
	if !configs.Encrypted(own.Protocol) {
		return nil
	}

	pair, err := future.Of(own.Name).KeyPair()
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return fmt.Errorf("the keystore of the listener %s is missing (%s): put it back", own.Name, err.Error())
	case pair != nil && time.Now().After(pair.Leaf.NotAfter):
		return fmt.Errorf("the certificate of the listener %s expired on %s: renew its keystore", own.Name, pair.Leaf.NotAfter.Format(time.DateOnly))
	}
	return nil
}

// AdvertisedNotes names the listeners for which a broker with this content would give clients another host than the node does.
func AdvertisedNotes(content []byte, node configs.Config) (notes []string) {
	clients, _, _ := resolvedSettings(content).Listeners() // WithoutNode has read them
	for _, l := range node.AdvertisedListeners {
		if own := kafkaconf.Find(clients, l.Name); own != nil && own.Advertised.Host != "" && own.Advertised.Host != l.Host {
			notes = append(notes, fmt.Sprintf("the broker will tell clients to connect to %q, and the node tells them %q. If they cannot reach that "+
				"address, change advertised.listeners afterwards.", own.Advertised.String(), l.Address()))
		}
	}
	return notes
}

const leftComment = "# lockstep leave: this broker serves its clients itself."

func (f *BrokerFile) withNodesListeners(node configs.Config) ([]byte, error) {
	if bytes.Contains(f.raw, []byte(leftComment)) {
		return f.raw, nil
	}
	clients, controllers, err := f.settings.Listeners()
	if err != nil {
		return nil, fmt.Errorf("%s: %w", f.Path, err)
	}
	if node.FloatingAddresses() != nil {
		return nil, fmt.Errorf("this broker never served clients itself, and Kafka has no floating addresses: %w", ErrOwnListeners)
	}

	for _, l := range node.Listeners {
		own := kafkaconf.Find(clients, l.Name)
		if own == nil && node.Broker.SASL.Username == "" {
			clients = append(clients, kafkaconf.Listener{Name: l.Name, Protocol: configs.ProtocolPlaintext})
			own = &clients[len(clients)-1]
		}
		i := slices.IndexFunc(node.AdvertisedListeners, func(a configs.Listener) bool { return a.Name == l.Name })
		if own == nil || i < 0 || l.Encrypted() {
			return nil, fmt.Errorf("this broker never served clients itself, and lacks the certificates or logins of the listener %s: %w", l.Name, ErrOwnListeners)
		}
		own.Bound = kafkaconf.Endpoint{Host: l.Host, Port: l.Port}
		own.Advertised = kafkaconf.Endpoint{Host: node.AdvertisedListeners[i].Host, Port: node.AdvertisedListeners[i].Port}
	}

	lines := kafkaconf.Properties{"auto.create.topics.enable": strconv.FormatBool(node.Topics.AutoCreateTopicsEnable)}
	lines.SetListeners(slices.Concat(clients, controllers))
	added := slices.Concat([]string{"", "", leftComment}, formatLines(lines, false), []string{""})
	return slices.Concat(f.raw, []byte(strings.Join(added, lineEnd(f.raw)))), nil
}
