package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"lockstep/internal/admin"
	"lockstep/internal/cluster/status"
	"lockstep/internal/ops/display"
	"lockstep/internal/sys/progress"
)

func backupCheckCommand() *cobra.Command {
	var f adminFlags
	var maxAge time.Duration
	cmd := &cobra.Command{
		Use:   "check",
		Short: "Fail if the backup has stopped, for cron or a systemd timer",
		Long: `Fail with exit code 1 if the newest complete restore point is too old, damaged or missing, if the
backup is off, or if no node responds. The command prints nothing if all is well, so cron sends
mail only if it fails. It asks a node, and reads no object; lockstep backup verify reads them all.`,
		Example: `  sudo lockstep backup check
  sudo lockstep backup check --max-age 1h`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if maxAge < 0 {
				return errors.New("--max-age must not be negative")
			}
			return f.withClient(cmd, func(ctx context.Context, client *admin.Client) error {
				seen := awaitKnownPoint(ctx, client, f.addrs)
				if seen.err != nil {
					return seen.err
				}
				return checkBackup(seen.Backup, seen.DownNodes(), maxAge)
			})
		},
	}
	connectToAny(cmd, &f.addrs)
	cmd.Flags().DurationVar(&maxAge, "max-age", 0, "the highest age of the newest complete restore point; default: backup.interval and five minutes")
	return cmd
}

// firstPointWait is how long a node that has just started may take until it knows a complete restore point.
const firstPointWait = 15 * time.Second

// awaitKnownPoint returns the status at once, unless the backup has neither a complete point nor a problem yet.
func awaitKnownPoint(ctx context.Context, client *admin.Client, addrs []string) seenStatus {
	seen, _ := awaitStatus(ctx, client, addrs, firstPointWait, func(s *seenStatus) string {
		if b := s.Backup; b != nil && b.Age < 0 && !b.Stopped && !b.ReadOnly {
			return "the backup is starting"
		}
		return ""
	})
	return seen
}

func checkBackup(b *status.Backup, down []int32, maxAge time.Duration) error {
	var problem string
	isOff := b == nil || b.ReadOnly
	switch {
	case isOff && down != nil:
		return fmt.Errorf("no node that is up writes a backup: start %s, where backup.to may be set", status.NodeList(down))
	case isOff:
		return errors.New("no node that is up writes a backup: sudo lockstep backup enable turns it on")
	case b.Damaged:
		problem = "the backup's last restore point is damaged or gone"
	case b.Age < 0:
		problem = "the backup has no complete restore point that the node knows of"
	case maxAge == 0 && b.Stopped, maxAge > 0 && b.Age > maxAge.Seconds():
		problem = "the backup has had no complete restore point for " + progress.Seconds(b.Age)
	default:
		return nil
	}

	if b.Problem != "" {
		problem += ": " + display.WithoutControls(b.Problem)
	}
	return fmt.Errorf("%s; lockstep status says what to do", problem)
}
