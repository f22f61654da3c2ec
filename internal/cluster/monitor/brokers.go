package monitor

// BrokerAPIs returns the APIs of every broker that was ever announced. The proxy offers clients
// what all of them have.
func (c *Monitor) BrokerAPIs() [][][3]int16 {
	var out [][][3]int16
	for _, a := range c.store.latest() {
		if len(a.Broker.APIs) > 0 {
			out = append(out, a.Broker.APIs)
		}
	}
	return out
}

// metadataVersion returns the lowest that a broker names, 0 if none does.
func metadataVersion(announced map[int32]*Announcement) (lowest int16) {
	for _, a := range announced {
		if v := a.Broker.MetadataVersion; v > 0 && (lowest == 0 || v < lowest) {
			lowest = v
		}
	}
	return lowest
}

// Authorizers reports whether the broker of any other node has an authorizer, and whether any has none, by the
// valid announcements.
func (c *Monitor) Authorizers() (with, without bool) {
	for id, a := range c.Announcements() {
		if has := a.Broker.Authorizer; has != nil && id != c.cfg.Self {
			with, without = with || *has, without || !*has
		}
	}
	return with, without
}
