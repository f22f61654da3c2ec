package kafkawire

import "strings"

// maxMessage bounds error messages. They quote requests, and a string of the protocol has at most
// 32767 bytes: a longer one would make the whole response unreadable.
const maxMessage = 4096

// Message returns an error message as responses carry it.
func Message(text string) *string {
	if len(text) > maxMessage {
		text = strings.ToValidUTF8(text[:maxMessage], "") + "..."
	}
	return &text
}
