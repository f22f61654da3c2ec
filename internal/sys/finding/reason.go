package finding

// Reason is why a node takes no part in its cluster. The zero value means that it does.
type Reason struct {
	Kind Kind
	Text string
}

// ReasonOf joins the two parts in which a reason travels. An older node sends no kind.
func ReasonOf(kind Kind, text string) Reason {
	if kind == "" {
		kind = OfOlderProblem(text)
	}
	return Reason{kind, text}
}
