package setup

import (
	"bytes"
	"cmp"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"

	"lockstep/configs"
	"lockstep/internal/ops/kafkaconf"
)

// These comments enclose Lockstep's lines in a broker's file, so that they can be replaced.
const (
	blockBegin = "# lockstep init: begin. These lines override those above."
	blockEnd   = "# lockstep init: end"
)

// disabledPrefix turns a line that conflicts with Lockstep's into a comment.
const disabledPrefix = "#lockstep# "

// backupSuffix is appended to the name of the backup copy that Install makes of a file.
const backupSuffix = ".before-lockstep"

var (
	blockMark = regexp.MustCompile(`(?m)^(` + regexp.QuoteMeta(blockBegin) + `|` + regexp.QuoteMeta(blockEnd) + `)[ \t]*(\r?\n|\z)`)
	emptyLast = regexp.MustCompile(`(\n)\r?\n\z`)
	lineStart = regexp.MustCompile(`[^\r\n]+`)
)

// withoutBlock returns a broker's file without the lines of an earlier Install.
func withoutBlock(raw []byte) ([]byte, error) {
	marks := blockMark.FindAllSubmatchIndex(raw, -1)
	if marks == nil {
		return raw, nil
	}
	is := func(i int, text string) bool { return string(raw[marks[i][2]:marks[i][3]]) == text }
	if len(marks) != 2 || !is(0, blockBegin) || !is(1, blockEnd) {
		return nil, fmt.Errorf("it must have the comments %q and %q once each, or its own lines cannot be told from Lockstep's: delete those, with both comments", blockBegin, blockEnd)
	}
	before := raw[:marks[0][0]]
	after := raw[marks[1][1]:]
	if len(after) == 0 { // else the empty line may be needed, to end a line that has a backslash
		return emptyLast.ReplaceAll(before, []byte("$1")), nil
	}
	return slices.Concat(before, after), nil
}

// editBrokerFile appends lines to a server.properties, and comments out the settings that conflict with them. Everything else is
// preserved byte for byte.
func editBrokerFile(raw []byte, lines kafkaconf.Properties, node configs.Config) ([]byte, error) {
	raw, err := withoutBlock(raw)
	if err != nil {
		return nil, err
	}
	entries, err := kafkaconf.Parse(raw)
	if err != nil {
		return nil, err
	}
	own, refs := kafkaconf.Collect(entries).Resolve(kafkaconf.Here())
	if err := cmp.Or(checkKind(own), refs.Need(listenerKeys...), refuseMovingHosts(own.QuorumHosts(), node.MovingHosts())); err != nil {
		return nil, err
	}
	if lines, err = withOwnController(lines, own, node); err != nil {
		return nil, err
	}
	var out []byte
	done := 0
	for _, e := range entries {
		if conflicts(e.Key, own, lines) {
			out = append(append(out, raw[done:e.From]...), lineStart.ReplaceAll(raw[e.From:e.To], []byte(disabledPrefix+"$0"))...)
			done = e.To
		}
	}
	out = append(out, raw[done:]...)
	end := lineEnd(raw)
	if !bytes.HasSuffix(out, []byte("\n")) {
		out = append(out, end...)
	}
	// The leading empty line terminates a dangling line continuation.
	block := slices.Concat([]string{"", blockBegin}, formatLines(lines, false), []string{blockEnd, ""})
	return append(out, strings.Join(block, end)...), nil
}

func lineEnd(raw []byte) string {
	if bytes.Contains(raw, []byte("\r\n")) {
		return "\r\n"
	}
	return "\n"
}

// conflicts reports whether Kafka would reject key in combination with lines, even with an empty value.
func conflicts(key string, own, lines kafkaconf.Properties) bool {
	clients, controllers, _ := lines.Listeners() // withOwnController wrote them
	switch key {
	case "security.inter.broker.protocol":
		return true
	case "early.start.listeners", "control.plane.listener.name":
		return slices.ContainsFunc(own.List(key), func(name string) bool { return kafkaconf.Find(slices.Concat(clients, controllers), name) == nil })
	}
	// A store is a file or PEM text, never both.
	return slices.ContainsFunc(clients, func(l kafkaconf.Listener) bool {
		inline := []string{"ssl.keystore.key", "ssl.keystore.certificate.chain", "ssl.truststore.certificates"}
		return configs.Encrypted(l.Protocol) && slices.Contains(inline, strings.TrimPrefix(key, kafkaconf.Prefix(l.Name)))
	})
}

// withOwnController replaces the controller listeners in lines with those of the broker's own file, because its storage may have
// been formatted with their names and addresses.
func withOwnController(lines, own kafkaconf.Properties, node configs.Config) (kafkaconf.Properties, error) {
	clients, planned, err := lines.Listeners()
	if err != nil {
		return nil, fmt.Errorf("%s: %w", brokerFile, err)
	}
	_, controllers, err := own.Listeners()
	if err != nil {
		return nil, err
	}
	controllers = controllersOnLoopback(own, controllers)
	lines = maps.Clone(lines)
	if len(planned) > 0 && len(controllers) > 0 && controllers[0].Bound.Port != 0 && lines["sasl.mechanism.controller.protocol"] != "" {
		controllers[0].Protocol = planned[0].Protocol
		for key, value := range maps.Clone(lines) {
			if rest, ok := strings.CutPrefix(key, kafkaconf.Prefix(planned[0].Name)); ok {
				delete(lines, key)
				lines[kafkaconf.Prefix(controllers[0].Name)+rest] = value
			}
		}
	}
	for _, c := range controllers {
		clash := slices.ContainsFunc(node.Listeners, func(l configs.Listener) bool { return l.Port == c.Bound.Port }) ||
			slices.ContainsFunc(clients, func(l kafkaconf.Listener) bool { return l.Bound.Port == c.Bound.Port || l.Name == c.Name })
		if clash {
			return nil, fmt.Errorf("its controller's listener %q at %s has the name or the port of a listener for clients: give it another, also in controller.quorum.*, and format the empty broker again", c.Name, c.Bound)
		}
	}
	lines.SetListeners(slices.Concat(clients, controllers))
	return lines, nil
}
