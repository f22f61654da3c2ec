package main

import (
	"context"
	"io"
	"os"

	"lockstep/configs"
	"lockstep/internal/ops/doctor"
)

// examineWitness is examine for a node without a broker and without clients.
func examineWitness(ctx context.Context, cfg configs.Config, output string, w io.Writer) error {
	limit := int64(cfg.Raft.Log.LogLimitBytes)
	checks := []doctor.Check{noticeCheck(cfg.Notices(os.Environ()))}
	checks = append(checks, doctor.DiskChecks(cfg.DataDir, nil, cfg.Raft.Log.StoreTimeout, limit)...)
	checks = append(checks, doctor.WitnessChecks(doctorPeers(cfg), limit, cfg.Raft.Groups)...)
	checks = append(checks, certificateChecks(configs.Config{Raft: cfg.Raft, Admin: cfg.Admin})...)
	if cfg.Admin.ReadableToken() {
		checks = append(checks, doctor.ReadableTokenCheck(cfg.Admin.Listen))
	}
	checks = append(checks, doctor.RunningCheck(func(ctx context.Context) (*doctor.Running, error) { return askRunning(ctx, cfg.Admin) },
		map[string]string{"raft.listen": cfg.Raft.Listen, "admin.listen": cfg.Admin.Listen}))
	return showFindings(w, output, doctor.Examine(ctx, checks))
}
