package report

// headlines are the figures that the manual shows, each as a row's id and one of its figures. They answer an
// evaluator's first questions. The page beside the benchmark has all others.
var headlines = [][2]string{
	{FirstRow, MiB}, {"perf-test", MiB}, {"java-zstd", MiB}, {largeRow, MiB}, {"transactions", MiB}, {"consume", MiB},
	{"latency200", P50}, {"latency", P50}, {"latency", P99}, {"apart200", P50},
	{"consumed200", P50}, {"consumed200", Delivery}, {"consumed1000", Delivery}, {"queue-accept", P50},
	{"kill", Wait}, {"refill", MiB},
}

// Headlines is the table with which the manual's page begins. It compares Lockstep with the native cluster.
func (r *Run) Headlines() string {
	results := r.results()
	lines := [][]string{{"Measurement", "Unit", Names[Lockstep], Names[Native], Names[Flushed], "Ratio to native"}}
	for _, headline := range headlines {
		for _, x := range results {
			if headline == [2]string{x.row, x.Figure} && x.Against == Native {
				lines = append(lines, []string{x.Title, x.Unit, Number(x.at(Lockstep)), Number(x.at(Native)), Number(x.at(Flushed)), ratio(x.ratio)})
			}
		}
	}
	return Markdown(lines) + "\n" + r.conditions() + "\n"
}
