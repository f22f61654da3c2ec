package main

import (
	"context"

	"github.com/hashicorp/go-hclog"

	"lockstep/configs"
	"lockstep/internal/ops/doctor"
)

// logNotices logs settings that are probably mistakes.
func logNotices(log hclog.Logger, notices []configs.Notice) {
	for _, n := range notices {
		log.Warn("a setting is probably a mistake", "key", n.Key, "what", n.What, "why", n.Why, "next", n.Next)
	}
}

// noticeCheck reports the same settings to the doctor.
func noticeCheck(notices []configs.Notice) doctor.Check {
	return doctor.Check{Name: "settings", Run: func(context.Context) []doctor.Finding {
		var found []doctor.Finding
		for _, n := range notices {
			found = append(found, doctor.Finding{Check: n.Key, Severity: doctor.Warning, What: n.What, Why: n.Why, Next: n.Next})
		}
		return found
	}}
}
