package store

import (
	"crypto/sha256"
	"fmt"
	"strings"

	"lockstep/configs"
)

// ID identifies a store by a hash of its location and endpoint.
func ID(cfg configs.Backup) string {
	sum := sha256.Sum256([]byte(strings.TrimRight(cfg.To, "/") + " " + cfg.S3.Endpoint))
	return fmt.Sprintf("%x", sum[:6])
}
