package setup

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"regexp"
	"slices"

	"lockstep/configs"
	"lockstep/internal/adopt/brokersettings"
	"lockstep/internal/adopt/protections"
	"lockstep/internal/kafkaconfig/synonyms"
	"lockstep/internal/ops/kafkaconf"
)

// protectionsSuffix ends the name of the record of a broker's file.
const protectionsSuffix = ".protections"

// ProtectionAdvice is the next step for a protection in a broker's file that the node does not enforce.
const ProtectionAdvice = "run sudo lockstep migrate --apply-protections, with --give-up NAME for a protection that you accept to lose, or undo the change; " +
	"see docs/operating/security.md#protections-that-you-add-to-a-broker"

// The broker must be able to delete topics, so Lockstep's lines override the operator's ban. One more line then tells the node of
// the ban: Kafka lists the names of the settings that it does not know.
const banLine = synonyms.DeletionDisabled + "=true"

var banPattern = regexp.MustCompile(`(?m)^` + regexp.QuoteMeta(banLine) + `\r?\n`)

// compared describes the broker by the lines outside Lockstep's block.
func (f *BrokerFile) compared(java kafkaconf.Properties, node configs.Config) brokersettings.Broker {
	own, _ := withoutBlock(f.raw) // KeepPrivate refuses a file with half of the lines
	inEffect := resolvedSettings(f.raw)
	if !f.IsBehind(node) { // it is about to get them
		maps.Copy(inEffect, singleBroker)
	}
	return compared(resolvedSettings(own), inEffect, java, node)
}

// judge also reports whether the node is to take over a ban on deleting topics, which is then none of the added protections.
func (s BrokerService) judge(f *BrokerFile, java kafkaconf.Properties, node configs.Config) (known protections.Record, v protections.Verdict, bans bool) {
	known, err := protections.ReadRecord(s.stored(protectionsSuffix))
	if errors.Is(err, fs.ErrPermission) { // only root can tell what is new
		known = nil
	}

	v = known.Judge(f.compared(java, node), node)
	_, bans = v.Added[synonyms.DeleteTopicEnable]
	delete(v.Added, synonyms.DeleteTopicEnable)
	return known, v, bans
}

// JudgeProtections returns the protections in a broker's file that the node does not enforce. It changes nothing.
func (s BrokerService) JudgeProtections(f *BrokerFile, node configs.Config) protections.Verdict {
	_, v, _ := s.judge(f, nil, node)

	// The broker runs with these options already, and the guard sees only those in the unit's environment.
	for name, why := range brokersettings.Compare(f.compared(runningJava(f.Path), node), node) {
		if v.Added[name] == "" && name != synonyms.DeleteTopicEnable {
			v.Earlier[name] = why
		}
	}
	return v
}

// KeepProtections returns nil unless the broker has gained a protection that the node does not enforce. It follows KeepPrivate, in
// the environment of the broker's unit. A tool that restarts one broker after the other thus stops at the first machine.
func (s BrokerService) KeepProtections(node configs.Config) error {
	f, err := OpenBrokerFile(s.File)
	if err != nil {
		return err
	}

	known, v, bans := s.judge(f, kafkaconf.JavaProperties(kafkaconf.Here()), node)
	if len(v.Added) > 0 {
		return fmt.Errorf("the broker does not start, because it has a new protection that its node does not enforce: %s.\nTo go on, %s",
			v.Added, ProtectionAdvice)
	}
	if !known.Equal(v.Next) {
		_ = v.Next.Write(s.stored(protectionsSuffix)) // a full disk must not stop a broker whose file is right
	}

	if content := f.withBan(bans); !f.Has(content) {
		return f.Replace(content, false)
	}
	return nil
}

// withBan returns the content with or without banLine among Lockstep's lines.
func (f *BrokerFile) withBan(bans bool) []byte {
	begin := blockMark.FindIndex(f.raw)
	if begin == nil || bans == banPattern.Match(f.raw) { // without the block, all lines are the operator's
		return f.raw
	}
	if !bans {
		return banPattern.ReplaceAll(f.raw, nil)
	}
	return slices.Concat(f.raw[:begin[1]], []byte(banLine+lineEnd(f.raw)), f.raw[begin[1]:])
}
