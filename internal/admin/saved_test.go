package admin

import (
	"fmt"
	"net/http"
	"testing"
)

// A node of 1.1.0 produces saved records to any topic.
func TestOlderNodeIsNotAskedToOverwrite(t *testing.T) {
	addr := serve(t, func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/partitions" {
			fmt.Fprint(w, `[{"topic":"plain"},{"topic":"table","compacted":true},{"topic":"lost","compacted":true,"only_lost":true}]`)
			return
		}
		fmt.Fprintln(w, `{"result":{"records":2}}`)
	})
	c := NewClient(nil)
	defer c.Close()

	for _, tt := range []struct {
		topic, to           string
		overwrite, produces bool
	}{
		{topic: "table"},
		{topic: "plain", to: "table"},
		{topic: "table", overwrite: true, produces: true},
		{topic: "table", to: "plain", produces: true},
		{topic: "lost", produces: true},
	} {
		if _, err := c.ProduceSaved(t.Context(), addr, tt.topic, tt.to, tt.overwrite); (err == nil) != tt.produces {
			t.Errorf("%+v: %v", tt, err)
		}
	}
}
