//go:build e2e

package compat

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"strconv"
	"strings"

	"lockstep/e2e/harness"
)

var springJars = harness.JarsOf("spring", "compat/apps/spring/pom.xml", "spring-kafka.version")

// springTransactions has a listener copy a topic, and roll every tenth record back once.
func springTransactions(ctx context.Context, r *compatRun) error {
	const app, partitions, half = "spring", 3, 50
	for _, topic := range []string{"in", "out"} {
		if err := createConfigured(ctx, r.c.Node(1).KafkaAddr(), app+"-"+topic, partitions); err != nil {
			return err
		}
	}
	for _, until := range []int{half, 2 * half} {
		if err := feed(ctx, r.c.Bootstrap(), app+"-in", numbered(until-half, until)...); err != nil {
			return err
		}
		a, err := startWith(springJars, filepath.Join(r.c.Dir, app), "Spring", "compat/apps/spring/SpringApp.java", strings.Join(r.c.Bootstrap(), ","), app)
		if err != nil {
			return err
		}
		err = a.until(ctx, func(ctx context.Context) error {
			return r.holds(ctx, app+"-out", partitions, cameOutOnce(until, "%[1]d=v%[1]d"))
		})
		if err := errors.Join(err, a.stop(ctx)); err != nil {
			return err
		}
	}
	l, err := settledLog(ctx, r.c, app+"-out", partitions)
	if err == nil && l.aborted < 2*half/10 {
		err = fmt.Errorf("%d records were rolled back, want every tenth of %d", l.aborted, 2*half)
	}
	return errors.Join(err, cameOutOnce(2*half, "%[1]d=v%[1]d")(l.records))
}

func numbered(from, until int) (pairs [][2]string) {
	for i := from; i < until; i++ {
		pairs = append(pairs, [2]string{strconv.Itoa(i), "v" + strconv.Itoa(i)})
	}
	return pairs
}
