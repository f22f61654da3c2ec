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

// accepted returns the record against which the broker is judged, and whether it is stored.
func (s BrokerService) accepted(f *BrokerFile, java kafkaconf.Properties, node configs.Config) (known protections.Record, isStored bool) {
	known, err := protections.ReadRecord(s.stored(protectionsSuffix))
	switch {
	case errors.Is(err, fs.ErrPermission): // only root can tell what is new
		return nil, false
	case known == nil:
		return f.firstRecord(s.earlierJava(java), node), false
	}
	return known, err == nil
}

// JudgeProtections returns the protections in a broker's file that the node does not enforce. It changes nothing.
func (s BrokerService) JudgeProtections(f *BrokerFile, node configs.Config) protections.Verdict {
	refused := protections.ReadRefusal(s.ConfigFile).Java
	known, isStored := s.accepted(f, refused, node)
	if !isStored && !s.IsGuarded() { // nothing will stop this broker
		known = nil
	}
	v := known.Judge(f.compared(refused, node), node)

	// The broker runs with these options already, and the guard sees only those in the unit's environment.
	for name, why := range brokersettings.Compare(f.compared(runningJava(f.Path), node), node) {
		if v.Added[name] == "" {
			v.Earlier[name] = why
		}
	}
	if v.Added[synonyms.DeleteTopicEnable] != "" || banPattern.Match(f.raw) { // the node takes the ban over by itself
		delete(v.Added, synonyms.DeleteTopicEnable)
		delete(v.Earlier, synonyms.DeleteTopicEnable)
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

	b := f.compared(kafkaconf.JavaProperties(kafkaconf.Here()), node)
	known, isStored := s.accepted(f, b.Java, node)
	v := known.Judge(b, node)
	bans := brokersettings.Compare(b, node)[synonyms.DeleteTopicEnable] != ""
	delete(v.Added, synonyms.DeleteTopicEnable)
	if content := f.withBan(bans); !f.Has(content) {
		err = f.Replace(content, false)
	}

	if len(v.Added) > 0 {
		refusal := protections.Refusal{Added: v.Added, DisablesDeletion: bans, Java: b.JavaProtections()}
		if errRefusal := refusal.Write(s.ConfigFile); errRefusal != nil {
			err = errors.Join(err, fmt.Errorf("the node may still serve clients without that protection, so stop it: %w", errRefusal))
		}
		return errors.Join(fmt.Errorf("the broker does not start, because it has a new protection that its node does not enforce: %s.\nTo go on, %s",
			v.Added, ProtectionAdvice), err)
	}
	if !isStored || !known.Equal(v.Next) {
		_ = v.Next.Write(s.stored(protectionsSuffix)) // a full disk must not stop a broker whose file is right
	}
	return errors.Join(err, protections.RemoveRefusal(s.ConfigFile))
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
