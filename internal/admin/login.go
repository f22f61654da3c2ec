package admin

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"os"
)

// Environment variables with a client's credentials. The first holds the token itself, and the others name files.
const (
	TokenVariable     = "LOCKSTEP_ADMIN_TOKEN"
	TokenFileVariable = "LOCKSTEP_ADMIN_TOKEN_FILE"
	CertVariable      = "LOCKSTEP_ADMIN_CERT"
	KeyVariable       = "LOCKSTEP_ADMIN_KEY"
)

// FindToken takes the token from the environment, or else from ownFile, which may be empty. A file that cannot be read is
// reported only when a node asks for the token, because health checks need none, and a certificate may take its place.
func (c *Client) FindToken(ownFile string) {
	c.Token = os.Getenv(TokenVariable)
	file := cmp.Or(os.Getenv(TokenFileVariable), ownFile)
	if c.Token == "" && file != "" {
		c.Token, c.tokenErr = ReadToken(file)
	}
}

// NeedsLogin reports whether a node refused a request because of a missing or wrong token or certificate. That includes a
// node that has neither, and therefore refuses everyone.
func NeedsLogin(err error) bool {
	resp, ok := errors.AsType[*ResponseError](err)
	return ok && (resp.Status == http.StatusUnauthorized || resp.Status == http.StatusForbidden)
}

// explainRefusal adds what the node cannot know to its refusal: why this client has sent no token.
func (c *Client) explainRefusal(text string) string {
	switch {
	case c.Token != "", c.tokenErr == nil:
		return text
	case errors.Is(c.tokenErr, fs.ErrPermission):
		return fmt.Sprintf("this needs the node's admin token, which this user may not read (%v): run the command with sudo, or set %s",
			c.tokenErr, TokenVariable)
	}
	return fmt.Sprintf("%v; %s", c.tokenErr, text)
}
