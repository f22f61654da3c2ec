package finding

import "errors"

// Reason is why a node does not take part in its cluster. The zero value means that the node does take part.
type Reason struct {
	Kind Kind
	Text string
}

// Because returns a reason of a kind, or the zero value if text is empty.
func Because(kind Kind, text string) Reason {
	if text == "" {
		return Reason{}
	}
	return Reason{kind, text}
}

// After returns the reason with a prefix, such as the node that reported it.
func (r Reason) After(prefix string) Reason { return Reason{r.Kind, prefix + r.Text} }

// kindError is an error that has a kind.
type kindError struct {
	error
	kind Kind
}

func (e kindError) Unwrap() error { return e.error }

// Mark gives an error a kind, which KindOf finds even if the error is wrapped.
func Mark(kind Kind, err error) error { return kindError{err, kind} }

// KindOf returns the kind that Mark gave an error, "" if there is none.
func KindOf(err error) Kind {
	marked, _ := errors.AsType[kindError](err)
	return marked.kind
}

// ReasonFrom returns an error as a reason. It is of the kind NotVoting unless the error is marked.
func ReasonFrom(err error) Reason {
	if kind := KindOf(err); kind != "" {
		return Reason{kind, err.Error()}
	}
	return Reason{NotVoting, err.Error()}
}
