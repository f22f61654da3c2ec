// Package nextsteps has only tests. For each kind of finding they break a simulated cluster, do what the finding's next step says,
// and check that the finding ends. A new kind needs a scenario, or a reason in notShown.
package nextsteps
