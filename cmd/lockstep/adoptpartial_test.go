package main

import (
	"strings"
	"testing"

	"lockstep/internal/adopt"
	"lockstep/internal/adopt/decisions"
)

func TestAdoptPrintsEachPartialTransactionOnce(t *testing.T) {
	p := decisions.Partial{ID: "bill\ning", Partitions: []string{"invoices/2"}, Groups: []string{"shop"}}
	result := &adopt.AdoptResult{Partial: []adopt.PartialTransaction{{Warning: p.Warning()}}}
	var out strings.Builder
	if err := printOutcomes(&out, []adopted{{Topic: "a", Result: result}, {Topic: "b", Error: "a conflict"}, {Topic: "c", Result: result}}); err != nil {
		t.Fatal(err)
	}

	for _, want := range []string{`transactional id "bill\ning"`, `missing in ["invoices/2"]`, `groups ["shop"]`} {
		if strings.Count(out.String(), want) != 1 {
			t.Errorf("want %s once in:\n%s", want, &out)
		}
	}
}
