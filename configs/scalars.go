package configs

import (
	"fmt"
	"math"
	"regexp"
	"strconv"
	"strings"
	"time"
)

// trimQuotes removes what surrounds a value by accident: white space, the carriage return
// of a Windows file, and the quotes that `docker run --env-file` keeps.
func trimQuotes(text string) string {
	text = strings.TrimSpace(text)
	if n := len(text); n >= 2 && (text[0] == '"' || text[0] == '\'') && text[n-1] == text[0] {
		if inner := text[1 : n-1]; strings.IndexByte(inner, text[0]) < 0 {
			return strings.TrimSpace(inner)
		}
	}
	return text
}

// choices are the settings with a fixed set of values. Case does not matter: Log4j writes
// INFO, and Kafka's clients write sasl_ssl.
var choices = map[string][]string{
	"log.level":                       {"trace", "debug", "info", "warn", "error"},
	"log.format":                      {LogFormatText, LogFormatJSON},
	"reads":                           {ReadsLeader, ReadsLinearizable},
	"acknowledge":                     {AcknowledgeCommit, AcknowledgeBroker},
	"raft.bootstrap_quorum":           {QuorumMajority, QuorumAll},
	"raft.log_store":                  {LogStoreWAL, LogStoreBoltDB},
	"topics.adopt":                    {AdoptAsk, AdoptAuto, AdoptAll},
	"recovery.rebuild":                {RebuildAuto, RebuildManual},
	"recovery.replace":                {ReplaceAuto, ReplaceManual},
	"ssl.client_auth":                 {ClientAuthNone, ClientAuthRequested, ClientAuthRequired},
	"broker.forward_clients":          {ForwardNone, ForwardLoopback, ForwardLocal},
	"broker.security_protocol":        protocols,
	"broker.client_security_protocol": protocols,
	"broker.sasl.mechanism":           {MechanismPlain, MechanismScramSHA256, MechanismScramSHA512},
}

// choice returns the key's value with the same letters as text in any case. It returns text
// if there is none, and Validate refuses it.
func choice(path, text string) string {
	for _, c := range choices[path] {
		if strings.EqualFold(c, text) {
			return c
		}
	}
	return text
}

// parseBool accepts the booleans of YAML 1.1, which Ansible and Jinja write, and the digits
// that environments often have.
func parseBool(text string) (bool, error) {
	switch strings.ToLower(text) {
	case "true", "yes", "on", "y", "1":
		return true, nil
	case "false", "no", "off", "n", "0":
		return false, nil
	}
	return false, fmt.Errorf("%q is neither true nor false", text)
}

var (
	digits = regexp.MustCompile(`^[+-]?[0-9]+(_[0-9]+)*$`)
	float  = regexp.MustCompile(`^[0-9]+(\.[0-9]+)?(e\+?[0-9]{1,3})?$`)
)

// exactFloat is the limit up to which a float64 has every whole number.
const exactFloat = 1 << 53

// parseWhole reads a whole number. It accepts 1.048588e+06, which Helm writes, and 3.0,
// which spreadsheets write.
func parseWhole(text string) (int64, bool) {
	if digits.MatchString(text) {
		n, err := strconv.ParseInt(strings.ReplaceAll(text, "_", ""), 10, 64)
		return n, err == nil
	}
	if !float.MatchString(strings.ToLower(text)) {
		return 0, false
	}
	f, err := strconv.ParseFloat(text, 64)
	if err != nil || f >= exactFloat || f != math.Trunc(f) {
		return 0, false
	}
	return int64(f), true
}

func parseInt(text string) (int, error) {
	n, ok := parseWhole(text)
	if !ok || n != int64(int(n)) {
		return 0, fmt.Errorf("%q is not a whole number", text)
	}
	return int(n), nil
}

func parseInt32(text string) (int32, error) {
	n, ok := parseWhole(text)
	if !ok || n != int64(int32(n)) {
		return 0, fmt.Errorf("%q is not a whole number up to 2147483647", text)
	}
	return int32(n), nil
}

// longUnits are units that time.ParseDuration does not know.
var longUnits = map[string]time.Duration{
	"millisecond": time.Millisecond, "sec": time.Second, "second": time.Second, "min": time.Minute, "minute": time.Minute,
	"hr": time.Hour, "hour": time.Hour, "d": 24 * time.Hour, "day": 24 * time.Hour,
}

var longDuration = regexp.MustCompile(`^([0-9]+)([a-z]+?)s?$`)

// parseDuration refuses numbers without a unit, except 0: 30 could mean any unit.
func parseDuration(text string) (time.Duration, error) {
	plain := strings.ToLower(strings.ReplaceAll(text, " ", ""))
	if d, err := time.ParseDuration(plain); err == nil {
		return d, nil
	}
	if m := longDuration.FindStringSubmatch(plain); m != nil {
		n, err := strconv.ParseInt(m[1], 10, 64)
		if unit := longUnits[m[2]]; err == nil && unit > 0 && n <= math.MaxInt64/int64(unit) {
			return time.Duration(n) * unit, nil
		}
	}
	return 0, fmt.Errorf("%q is not a duration: write a number with its unit, such as 250ms, 30s or 10m", text)
}
