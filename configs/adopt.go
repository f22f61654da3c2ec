package configs

// founders returns the nodes that bootstrap the cluster.
func (c Config) founders() []int32 {
	if len(c.Raft.Founders) > 0 {
		return c.Raft.Founders
	}
	var all []int32
	for _, p := range c.Raft.Peers {
		all = append(all, p.ID)
	}
	return all
}

// FoundsAlone reports whether this node bootstraps the cluster by itself.
func (c Config) FoundsAlone() bool {
	founders := c.founders()
	return !c.Raft.Join && (len(founders) == 0 || len(founders) == 1 && founders[0] == c.Node.ID)
}

// TakesOver reports whether this node, at its first start, begins a cluster alone with its broker's topics.
func (c Config) TakesOver() bool { return c.Topics.Adopt == AdoptAll && c.FoundsAlone() }

func (c Config) validateAdopt(p *problems) {
	p.oneOf("topics.adopt", c.Topics.Adopt)
	if c.Topics.Adopt == AdoptAll && !c.Raft.Join && len(c.founders()) > 1 {
		p.add("topics.adopt", c.Topics.Adopt, "only one node migrates its broker, before the others join",
			"name only that node in raft.founders, or set topics.adopt to auto")
	}
}
