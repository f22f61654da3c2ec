package synonyms

import "strconv"

// SettingsBehind is the inverse of DefaultsOf: it returns the broker settings that give topics this default. A setting whose unit
// cannot express the value maps to nil.
func SettingsBehind(topicSetting, value string) map[string]*string {
	out := make(map[string]*string)
	for i, s := range topicDefaults[topicSetting] {
		n, err := strconv.ParseInt(value, 10, 64)
		switch {
		case i == 0, s.factor != 0 && n < 0:
			out[s.name] = &value
		case s.factor == 0: // leave it alone: this fallback also configures something else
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
