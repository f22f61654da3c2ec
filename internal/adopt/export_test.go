package adopt

// The tests that run whole nodes see this much of the inside.

// Automatic returns the order of an adoption that no operator has asked for.
func Automatic(topic string) AdoptRequest { return AdoptRequest{Topic: topic, automatic: true} }
