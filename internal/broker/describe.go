package broker

import (
	"fmt"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"
)

// describe guesses from its API versions which Kafka release a broker resembles. The result
// is for people; no code may depend on it.
func describe(offered *kmsg.ApiVersionsResponse) string {
	has := kversion.FromApiVersionsResponse(offered)
	guess := strings.TrimSpace(has.VersionGuess())
	if guess == "" || strings.HasPrefix(guess, "unknown") || strings.HasPrefix(guess, "not even") {
		return "unknown"
	}
	if strings.Contains(guess, "between") || strings.Contains(guess, "custom") {
		// No Kafka release offers exactly this. The newest versions of Produce and Fetch
		// say more than a guess.
		produce, _ := has.LookupMaxKeyVersion(int16(kmsg.Produce))
		fetch, _ := has.LookupMaxKeyVersion(int16(kmsg.Fetch))
		return fmt.Sprintf("speaks Kafka's protocol (Produce %d, Fetch %d)", produce, fetch)
	}
	return "speaks Kafka " + strings.TrimPrefix(guess, "v")
}
