package server

import "time"

func (c *fakeCluster) NowMs() int64 { return time.Now().UnixMilli() }
