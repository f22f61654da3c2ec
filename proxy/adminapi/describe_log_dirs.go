package adminapi

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/proxy/client"
	"lockstep/proxy/rights"
)

// DescribeLogDirs 1 to 5.
//
// As in Kafka each node describes only its own broker, which also authorizes the client. Topics that the cluster does
// not have, such as the broker's internal ones, are left out. If the broker does not respond, the connection is closed.
func describeLogDirs(r *client.Request, req *kmsg.DescribeLogDirsRequest) (kmsg.Response, error) {
	got, err := client.PassThrough(r, req, rights.Describe)
	if err != nil {
		return nil, err
	}
	resp := got.(*kmsg.DescribeLogDirsResponse)
	v := r.Cluster.View()
	for i := range resp.Dirs {
		dir := &resp.Dirs[i]
		dir.Topics = slices.DeleteFunc(dir.Topics, func(t kmsg.DescribeLogDirsResponseDirTopic) bool { return v.Topics.Named(t.Topic) == nil })
	}
	return resp, nil
}
