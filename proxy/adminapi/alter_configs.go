package adminapi

import (
	"context"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/internal/kafkaconfig"
	"lockstep/proxy"
	"lockstep/proxy/client"
	"lockstep/proxy/rights"
	"lockstep/proxy/topicsettings"
)

// IncrementalAlterConfigs 0 to 1 and AlterConfigs 0 to 2.
//
// Topics: the local broker validates the request, so that permissions and errors are Kafka's own. Then the catalog is changed,
// and the response is sent when every Raft group has the change. Brokers: a resource with this node's id goes to the local
// broker, under the broker's own id; the unnamed resource (the cluster-wide default) goes to all brokers. Deviation from Kafka:
// unsupported settings get INVALID_CONFIG (package topicsettings), and so do protections that the nodes would not enforce.
func incrementalAlterConfigs(r *client.Request, req *kmsg.IncrementalAlterConfigsRequest) (kmsg.Response, error) {
	c := &configChange{r: r, validateOnly: req.ValidateOnly}
	for _, asked := range req.Resources {
		res := &alteredResource{resource: resource{asked.ResourceType, asked.ResourceName}}
		for _, s := range asked.Configs {
			res.edits = append(res.edits, proxy.SettingEdit{Name: s.Name, Op: s.Op, Value: s.Value})
		}
		c.resources = append(c.resources, res)
	}
	results, err := c.run()
	if err != nil {
		return nil, err
	}
	return &kmsg.IncrementalAlterConfigsResponse{Resources: results}, nil
}

// alterConfigs also resets every config of a resource that the request omits.
func alterConfigs(r *client.Request, req *kmsg.AlterConfigsRequest) (kmsg.Response, error) {
	c := &configChange{r: r, validateOnly: req.ValidateOnly, replace: true}
	for _, asked := range req.Resources {
		res := &alteredResource{resource: resource{asked.ResourceType, asked.ResourceName}}
		for _, s := range asked.Configs {
			res.edits = append(res.edits, proxy.SettingEdit{Name: s.Name, Op: kmsg.IncrementalAlterConfigOpSet, Value: s.Value})
		}
		c.resources = append(c.resources, res)
	}
	results, err := c.run()
	if err != nil {
		return nil, err
	}
	resp := kmsg.NewPtrAlterConfigsResponse()
	for _, res := range results {
		resp.Resources = append(resp.Resources, kmsg.AlterConfigsResponseResource(res))
	}
	return resp, nil
}

// configChange is one request of either API.
type configChange struct {
	r            *client.Request
	validateOnly bool
	replace      bool // AlterConfigs
	resources    []*alteredResource
}

type resource struct {
	kind kmsg.ConfigResourceType
	name string
}

type alteredResource struct {
	resource
	edits   []proxy.SettingEdit
	problem *proxy.KafkaError
}

// run makes all changes. An error closes the connection in place of a response.
func (c *configChange) run() ([]kmsg.IncrementalAlterConfigsResponseResource, error) {
	c.makeChanges()
	var results []kmsg.IncrementalAlterConfigsResponseResource
	var problems []*proxy.KafkaError
	for _, res := range c.resources {
		out := kmsg.IncrementalAlterConfigsResponseResource{ResourceType: res.kind, ResourceName: res.name}
		out.ErrorCode, out.ErrorMessage = res.problem.Wire()
		results = append(results, out)
		problems = append(problems, res.problem)
	}
	return results, c.r.CloseIfBrokerDown(problems...)
}

func (c *configChange) makeChanges() {
	ctx, cancel := context.WithTimeout(c.r.Context, client.ChangeTimeout)
	defer cancel()
	c.refuse(ctx)
	c.refuseUnenforced(ctx)
	if topics := c.open(func(res *alteredResource) bool { return res.kind == kmsg.ConfigResourceTypeTopic }); len(topics) > 0 {
		c.alterTopics(ctx, topics)
	}
	if groups := c.open(func(res *alteredResource) bool { return res.kind == kmsg.ConfigResourceTypeGroupConfig }); len(groups) > 0 {
		c.alterGroups(ctx, groups)
	}
	if all := c.open(func(res *alteredResource) bool { return isBroker(res.kind) && res.name == "" }); len(all) > 0 {
		c.ask(ctx, all, "", true)
		for _, res := range all {
			if res.problem == nil && !c.validateOnly {
				res.problem = proxy.AsKafkaError(c.r.Settings.Brokers.AlterDefaults(ctx, c.replace, res.edits))
			}
		}
	}
	if own := c.open(func(res *alteredResource) bool { return isBroker(res.kind) && res.name != "" }); len(own) > 0 {
		id, err := brokerNodeID(c.r)
		if err != nil {
			c.fail(own, err)
			return
		}
		c.ask(ctx, own, id, c.validateOnly)
		c.r.Settings.Brokers.Altered()
	}
}

// open returns the resources that match is and have no error so far.
func (c *configChange) open(is func(*alteredResource) bool) (open []*alteredResource) {
	for _, res := range c.resources {
		if res.problem == nil && is(res) {
			open = append(open, res)
		}
	}
	return open
}

// refuse sets the error of each resource that cannot be altered here. An authorization error takes precedence.
func (c *configChange) refuse(ctx context.Context) {
	v := c.r.Cluster.View()
	count := make(map[resource]int)
	for _, res := range c.resources {
		count[res.resource]++
	}
	var others []*alteredResource
	hosts := c.r.May().Hosts(ctx)
	for _, res := range c.resources {
		switch may := hosts.Settings(rights.AlterConfigs, res.kind, res.name); {
		case !may.Yes():
			res.problem = may.Problem()
		case count[res.resource] > 1:
			res.problem = proxy.Errorf(kerr.InvalidRequest, "Each resource must appear at most once.")
		case isBroker(res.kind):
			if !isSelf(v, res.name) && (res.name != "" || res.kind != kmsg.ConfigResourceTypeBroker) {
				res.problem = proxy.Errorf(kerr.InvalidRequest, "Unexpected broker id, expected %d, but received %s", v.Self, res.name)
			}
		case res.kind != kmsg.ConfigResourceTypeTopic && res.kind != kmsg.ConfigResourceTypeGroupConfig:
			others = append(others, res)
		}
	}
	if asked := slices.DeleteFunc(slices.Clone(others), func(res *alteredResource) bool { return res.kind != kmsg.ConfigResourceTypeClientMetrics }); len(asked) > 0 && c.r.Authorizes {
		c.ask(ctx, asked, "", true)
	}
	for _, res := range others {
		if res.problem == nil || !rights.IsRefusal(res.problem.Code) {
			res.problem = proxy.Errorf(kerr.InvalidRequest, "only the settings of topics, groups and brokers can be altered here")
		}
	}
}

// refuseUnenforced refuses a broker's config that would protect nothing behind a node. The broker's own errors take precedence.
func (c *configChange) refuseUnenforced(ctx context.Context) {
	for _, res := range c.open(func(res *alteredResource) bool { return res.kind == kmsg.ConfigResourceTypeBroker }) {
		settings := make(map[string]string)
		for _, e := range res.edits {
			if e.Value != nil && e.Op != kmsg.IncrementalAlterConfigOpDelete {
				settings[e.Name] = *e.Value
			}
		}
		why := c.r.Settings.Brokers.Unenforced(settings)
		if why == "" {
			continue
		}

		id := ""
		if res.name != "" {
			var err error
			if id, err = brokerNodeID(c.r); err != nil {
				c.fail([]*alteredResource{res}, err)
				continue
			}
		}
		c.ask(ctx, []*alteredResource{res}, id, true)
		if res.problem == nil {
			res.problem = proxy.Errorf(kerr.InvalidConfig, "The nodes would not enforce %s. To set it anyway, list it in broker.given_up on all nodes.", why)
		}
	}
}

// ask has the broker validate the changes and, unless validateOnly, apply them. broker replaces broker resources' names.
func (c *configChange) ask(ctx context.Context, resources []*alteredResource, broker string, validateOnly bool) {
	nameOf := func(res *alteredResource) string {
		if isBroker(res.kind) {
			return broker
		}
		return res.name
	}
	incremental := kmsg.NewPtrIncrementalAlterConfigsRequest()
	replacing := kmsg.NewPtrAlterConfigsRequest()
	incremental.ValidateOnly = validateOnly
	replacing.ValidateOnly = validateOnly
	for _, res := range resources {
		i := kmsg.IncrementalAlterConfigsRequestResource{ResourceType: res.kind, ResourceName: nameOf(res)}
		a := kmsg.AlterConfigsRequestResource{ResourceType: res.kind, ResourceName: nameOf(res)}
		for _, e := range res.edits {
			if res.kind == kmsg.ConfigResourceTypeTopic && (topicsettings.Retired(e.Name) || e.Name == kafkaconfig.DeadLetterEnable) {
				continue // the node validates it, because some releases of Kafka would refuse it
			}
			i.Configs = append(i.Configs, kmsg.IncrementalAlterConfigsRequestResourceConfig{Name: e.Name, Op: e.Op, Value: e.Value})
			a.Configs = append(a.Configs, kmsg.AlterConfigsRequestResourceConfig{Name: e.Name, Value: e.Value})
		}
		incremental.Resources = append(incremental.Resources, i)
		replacing.Resources = append(replacing.Resources, a)
	}
	var req kmsg.Request = incremental
	if c.replace {
		req = replacing
	}
	req.SetVersion(c.r.Version)
	resp, err := c.r.AskInternal[kmsg.Response](ctx, req)
	if err != nil {
		c.fail(resources, err)
		return
	}
	judged := resourceErrors(resp)
	for _, res := range resources {
		var found bool
		if res.problem, found = judged[resource{res.kind, nameOf(res)}]; !found {
			res.problem = rights.ErrPermissionsUnknown
		}
	}
}

// resourceErrors returns the errors in a response of either API, nil for success.
func resourceErrors(resp kmsg.Response) map[resource]*proxy.KafkaError {
	judged := make(map[resource]*proxy.KafkaError)
	switch resp := resp.(type) {
	case *kmsg.IncrementalAlterConfigsResponse:
		for _, res := range resp.Resources {
			judged[resource{res.ResourceType, res.ResourceName}] = proxy.ReadError(res.ErrorCode, res.ErrorMessage)
		}
	case *kmsg.AlterConfigsResponse:
		for _, res := range resp.Resources {
			judged[resource{res.ResourceType, res.ResourceName}] = proxy.ReadError(res.ErrorCode, res.ErrorMessage)
		}
	}
	return judged
}

func (c *configChange) fail(resources []*alteredResource, err error) {
	c.r.NoteBroker(err)
	for _, res := range resources {
		res.problem = rights.ErrPermissionsUnknown
	}
}

// alterTopics makes the changes that passed the broker's validation.
func (c *configChange) alterTopics(ctx context.Context, topics []*alteredResource) {
	names := make([]string, len(topics))
	for i, res := range topics {
		names[i] = res.name
	}
	awaitTopics(c.r, names)
	c.ask(ctx, topics, "", true)
	v := c.r.ViewFor(ctx, hasTopics(names))
	c.r.Each(len(topics), func(i int) {
		res := topics[i]
		topic := v.Topics.Named(res.name)
		if res.problem == nil && topic == nil {
			res.problem = v.MissingTopic(res.name)
		}
		if res.problem != nil {
			return
		}
		change := func(config map[string]string) (map[string]string, error) {
			next, p := c.changed(config, res.edits)
			if p != nil {
				return nil, p
			}
			return next, nil
		}
		var err error
		if c.validateOnly {
			config := make(map[string]string)
			maps.Copy(config, topic.Config)
			_, err = change(config)
		} else {
			err = c.r.Cluster.AlterTopicConfig(ctx, res.name, change)
		}
		res.problem = proxy.AsKafkaError(err)
	})
}

// changed returns a topic's settings after the edits.
func (c *configChange) changed(config map[string]string, edits []proxy.SettingEdit) (map[string]string, *proxy.KafkaError) {
	if c.replace {
		config = c.r.Settings.Undeclared(config)
	}
	for _, e := range edits {
		if p := c.r.Settings.Edit(config, e); p != nil {
			return nil, p
		}
	}
	return topicsettings.ReadAll(config)
}

// awaitTopics waits until the local broker has created the named topics, so that it does not report a new topic as unknown.
// Topics that the cluster lacks are skipped.
func awaitTopics(r *client.Request, names []string) {
	ctx, cancel := context.WithTimeout(r.Context, r.ProbeTimeout)
	defer cancel()
	v := r.ViewFor(ctx, hasTopics(names))
	for _, name := range names {
		if t := v.Topics.Named(name); t != nil {
			r.Cluster.TopicHere(ctx, t)
		}
	}
}
