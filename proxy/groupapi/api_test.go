package groupapi

import (
	"context"
	"runtime"
	"testing"
	"testing/synctest"
	"weak"

	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/proxy/client"
	"lockstep/proxy/memory"
)

func TestWaitingMemberKeepsNoRequestOfAClosedConnection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, hangUp := context.WithCancel(t.Context())
		replies := 0
		r := &client.Request{Conn: &client.Conn{Context: ctx}, Finish: func(kmsg.Response, *memory.Hold) { replies++ }}
		kept, respond := weak.Make(r), replyOrRefuse(r, nil)
		hangUp()
		synctest.Wait()
		runtime.GC()
		if kept.Value() != nil {
			t.Error("the request is still in memory")
		}
		respond(nil)
		if replies != 1 {
			t.Errorf("%d replies", replies)
		}
	})
}
