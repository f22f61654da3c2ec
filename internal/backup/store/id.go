package store

import (
	"crypto/sha256"
	"fmt"
	"strings"

	"lockstep/configs"
)

// ID is the same for settings that name the same store in the same way.
func ID(cfg configs.Backup) string {
	sum := sha256.Sum256([]byte(strings.TrimRight(cfg.To, "/") + " " + cfg.S3.Endpoint))
	return fmt.Sprintf("%x", sum[:6])
}
