package main

import (
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"lockstep/internal/replica/offsetgap"
)

func TestLongGapsNeedTheOperatorsWord(t *testing.T) {
	for _, c := range []struct {
		flags        []string
		writeSeconds int64
		refused      bool
	}{
		{nil, 3600, false},
		{nil, 3601, true},
		{[]string{"--lost-at", "0s"}, 3601, false},
		{[]string{"--skip-offsets", "10000000000"}, 3601, false},
	} {
		var gaps gapFlags
		cmd := &cobra.Command{}
		gaps.register(cmd)
		if err := cmd.ParseFlags(c.flags); err != nil {
			t.Fatal(err)
		}
		options, err := gaps.options(cmd)
		if err != nil {
			t.Fatal(err)
		}

		if options.Confirm != nil {
			err = options.Confirm(offsetgap.Plan{WriteSeconds: c.writeSeconds})
		}
		if refused := err != nil && strings.Contains(err.Error(), "--lost-at"); refused != c.refused {
			t.Errorf("with %q, gaps that take %d s give the error %v", c.flags, c.writeSeconds, err)
		}
	}
}
