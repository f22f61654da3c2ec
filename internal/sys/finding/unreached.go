package finding

// LeaderUnreached is the kind of finding about a leader to which no client connects.
const LeaderUnreached Kind = "leader-unreached"

var ofAddresses = []Description{
	{LeaderUnreached, Warning, "Clients keep asking for a leader's partitions, but no client connects to its advertised address.",
		"check the network and firewalls between the clients and that address; if the address is wrong, correct advertised_listeners, and restart that node",
		"docs/operating/configuration.md#a-leader-that-no-client-reaches"},
}
