//go:build e2e

package harness

import (
	"slices"
	"testing"
)

// A producer that is stopped while it waits for metadata reports the record in its hand as failed.
func TestShutdownIsNoFailedRecord(t *testing.T) {
	acks, failed, err := ParseAcks(`{"name":"producer_send_success","value":"0","partition":1,"offset":7}
{"name":"producer_send_error","value":"1","message":"Expiring 1 record(s)"}
{"name":"producer_send_error","value":"2","message":"Producer closed while send in progress"}
`)
	if err != nil || len(acks) != 1 || !slices.Equal(failed, []string{"Expiring 1 record(s)"}) {
		t.Errorf("acknowledged %v, failed %q, error %v", acks, failed, err)
	}
}
