package synonyms

import "strconv"

// SettingsBehind returns the settings with which a broker would give topics a default. It is the
// inverse of DefaultsOf. One in a unit that cannot hold the value is nil.
func SettingsBehind(topicSetting, value string) map[string]*string {
	out := make(map[string]*string)
	for i, s := range topicDefaults[topicSetting] {
		n, err := strconv.ParseInt(value, 10, 64)
		switch {
		case i == 0, s.factor != 0 && n < 0:
			out[s.name] = &value
		case s.factor == 0: // it has a meaning of its own, too
		case err == nil && n%s.factor == 0:
			out[s.name] = new(strconv.FormatInt(n/s.factor, 10))
		default:
			out[s.name] = nil
		}
	}
	return out
}

// TopicSettingOf is the inverse of BrokerSettingOf.
func TopicSettingOf(brokerSetting string) (name string, ok bool) {
	for name, settings := range topicDefaults {
		if settings[0].name == brokerSetting {
			return name, true
		}
	}
	return "", false
}
