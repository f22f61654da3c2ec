//go:build mutants

package mutant

import (
	"fmt"
	"os"
	"slices"
)

// Variable is the environment variable that names the bug, if any.
const Variable = "LOCKSTEP_TEST_MUTANT"

var made = Mutant(os.Getenv(Variable))

func init() {
	if made != "" && !slices.Contains(slices.Concat(List(), Simulated(), OfSlips(), OfBackup()), made) {
		panic(fmt.Sprintf("%s=%q: there is no such mutant", Variable, made))
	}
}

// On reports whether this process has the bug.
func On(m Mutant) bool { return m == made }
