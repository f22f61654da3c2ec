package main

import (
	"github.com/hashicorp/go-hclog"

	"lockstep/configs"
)

// logNotices logs settings that are probably mistakes.
func logNotices(log hclog.Logger, notices []configs.Notice) {
	for _, n := range notices {
		log.Warn("a setting is probably a mistake", "key", n.Key, "what", n.What, "why", n.Why, "next", n.Next)
	}
}
