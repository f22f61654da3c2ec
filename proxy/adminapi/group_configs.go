package adminapi

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/internal/kafkaconfig/groupconfig"
	"lockstep/proxy"
	"lockstep/proxy/client"
	"lockstep/proxy/rights"
)

// Group configs are stored in the catalog. The broker only authorizes the client.

var errNoGroupName = proxy.Errorf(kerr.InvalidRequest, "Group name must not be empty")

// groupConfigs returns the configs of all groups. An error closes the connection, so that the client asks another node.
func groupConfigs(r *client.Request) (map[string]map[string]string, error) {
	ctx, cancel := context.WithTimeout(r.Context, client.ChangeTimeout)
	defer cancel()
	all, err := r.Cluster.GroupConfigs(ctx)
	if err != nil {
		return nil, r.CloseAfterReply(err)
	}
	return all, nil
}

// describeGroupConfigs describes each group resource of a request once, and removes the group resources from the request.
func describeGroupConfigs(r *client.Request, req *kmsg.DescribeConfigsRequest) (results []kmsg.DescribeConfigsResponseResource, err error) {
	var names []string
	wanted := make(map[string][]string)
	req.Resources = slices.DeleteFunc(req.Resources, func(res kmsg.DescribeConfigsRequestResource) bool {
		if res.ResourceType == kmsg.ConfigResourceTypeGroupConfig {
			names = append(names, res.ResourceName)
			wanted[res.ResourceName] = res.ConfigNames
		}
		return res.ResourceType == kmsg.ConfigResourceTypeGroupConfig
	})
	if len(names) == 0 {
		return nil, nil
	}
	allowed := r.May().GroupConfigs(r.Context, rights.DescribeConfigs, names)
	all, err := groupConfigs(r)
	if err != nil {
		return nil, err
	}
	brokers, _ := r.Settings.Brokers.TopicDefaults()
	known := groupconfig.Names()
	for i, name := range client.Distinct(names) {
		problem, err := r.Denied(allowed.Of(name))
		if err != nil {
			return nil, err
		} else if name == "" {
			problem = cmp.Or(problem, errNoGroupName)
		} else if i >= maxDescribedGroups {
			problem = cmp.Or(problem, errManyGroups)
		}
		res := configErrorResult(kmsg.ConfigResourceTypeGroupConfig, name, problem)
		for _, config := range known {
			if problem == nil && (len(wanted[name]) == 0 || slices.Contains(wanted[name], config)) {
				res.Configs = append(res.Configs, describeGroupConfig(groupconfig.Config{Own: all[name], Brokers: brokers}, config, req.IncludeSynonyms))
			}
		}
		results = append(results, res)
	}
	return results, nil
}

// maxDescribedGroups bounds the response: even an unknown group has default configs, a thousand times the size of its name.
const maxDescribedGroups = 10_000

var errManyGroups = proxy.Errorf(kerr.InvalidRequest, "describe at most %d groups at once", maxDescribedGroups)

func describeGroupConfig(c groupconfig.Config, name string, synonyms bool) kmsg.DescribeConfigsResponseResourceConfig {
	out := kmsg.DescribeConfigsResponseResourceConfig{Name: name, Value: new(c.Value(name)), ConfigType: groupconfig.Type(name), Source: kmsg.ConfigSourceDefaultConfig}
	ofKafka := groupconfig.Config{}.Value(name)
	ofBrokers := groupconfig.Config{Brokers: c.Brokers}.Value(name)
	if own, set := c.Own[name]; set {
		out.ConfigSynonyms = append(out.ConfigSynonyms, synonym(name, own, kmsg.ConfigSourceGroupConfig))
	}
	if ofBrokers != ofKafka {
		out.ConfigSynonyms = append(out.ConfigSynonyms, synonym(groupconfig.DefaultSetting(name), ofBrokers, kmsg.ConfigSourceStaticBrokerConfig))
	}
	if out.ConfigType == kmsg.ConfigTypeInt {
		out.ConfigSynonyms = append(out.ConfigSynonyms, synonym(groupconfig.DefaultSetting(name), ofKafka, kmsg.ConfigSourceDefaultConfig))
	}
	if len(out.ConfigSynonyms) > 0 {
		out.Source = out.ConfigSynonyms[0].Source
	}
	if !synonyms {
		out.ConfigSynonyms = nil
	}
	return out
}

// alterGroups validates the changes of groups, and makes them.
func (c *configChange) alterGroups(ctx context.Context, groups []*alteredResource) {
	names := make([]string, len(groups))
	for i, res := range groups {
		names[i] = res.name
	}
	allowed := c.r.May().GroupConfigs(ctx, rights.AlterConfigs, names)
	all, err := c.r.Cluster.GroupConfigs(ctx)
	brokers, _ := c.r.Settings.Brokers.TopicDefaults()
	c.r.Each(len(groups), func(i int) {
		res := groups[i]
		set, deleted, invalid := c.groupEdits(res, groupconfig.Config{Own: all[res.name], Brokers: brokers})
		res.problem = cmp.Or(allowed.Of(res.name).Problem(), proxy.AsKafkaError(err), invalid)
		if res.problem == nil && !c.validateOnly && len(set)+len(deleted) > 0 {
			res.problem = proxy.AsKafkaError(c.r.Cluster.AlterGroupConfig(ctx, res.name, set, deleted))
		}
	})
}

func (c *configChange) groupEdits(res *alteredResource, config groupconfig.Config) (set map[string]string, deleted []string, p *proxy.KafkaError) {
	if res.name == "" {
		return nil, nil, errNoGroupName
	}
	set = make(map[string]string)
	named := make(map[string]bool)
	for _, e := range res.edits {
		var err error
		switch {
		case named[e.Name]:
			return nil, nil, proxy.Errorf(kerr.InvalidRequest, "Error due to duplicate config keys")
		case e.Op == kmsg.IncrementalAlterConfigOpDelete:
		case e.Value == nil:
			return nil, nil, proxy.Errorf(kerr.InvalidRequest, "Null value not supported for: %.100s", e.Name)
		case e.Op != kmsg.IncrementalAlterConfigOpSet:
			err = fmt.Errorf("%.100s is not a list", e.Name)
		default:
			set[e.Name], err = config.Read(e.Name, *e.Value)
		}
		named[e.Name] = true
		if err != nil {
			return nil, nil, proxy.Errorf(kerr.InvalidConfig, "%v", err)
		}
	}
	next := maps.Clone(set)
	for name, value := range config.Own {
		if c.replace || named[name] {
			deleted = append(deleted, name)
		} else {
			next[name] = value
		}
	}
	if err := (groupconfig.Config{Own: next, Brokers: config.Brokers}).Check(); err != nil {
		return nil, nil, proxy.Errorf(kerr.InvalidConfig, "%v", err)
	}
	return set, deleted, nil
}
