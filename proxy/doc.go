package proxy

// Rules on imports, which treetest checks:
//   - proxy must not import github.com/hashicorp/raft*: proxy proposes through an interface of its own.
//   - proxy must not import go.etcd.io/bbolt: proxy stores nothing.
//   - proxy must not import lockstep/transport: proxy speaks to clients and its broker, never to peers.
//   - proxy must not import lockstep/configs: proxy is handed its settings by internal/node.
//   - proxy, transport outside tests must not import lockstep/internal/*, lockstep/fsm except lockstep/internal/sys/watch,
//     lockstep/internal/security/hostrules, lockstep/internal/security/quota, lockstep/internal/kafkaconfig,
//     lockstep/internal/sys/failpoint, lockstep/internal/sys/finding, lockstep/internal/sys/lookup,
//     lockstep/internal/sys/persistent, lockstep/internal/sys/poison, lockstep/internal/sys/tracemark: proxy and transport know the
//     core by interfaces of their own.
//   - proxy/*.go must not import lockstep/proxy/*: proxy says what the client side asks of the node, whoever asks.
//   - proxy/memory must not import lockstep, net except lockstep/proxy/memory: memory counts bytes, whoever holds them.
//   - proxy/fetchsession must not import lockstep except lockstep/kafkawire, lockstep/internal/testkit/liveheap: fetchsession
//     shortens messages, and knows neither the cluster nor the broker.
//   - proxy/upstream must not import lockstep/proxy/*, github.com/twmb/franz-go except lockstep/proxy/memory: upstream carries
//     requests to the broker and knows no API.
//   - proxy/rights must not import lockstep/proxy/* except lockstep/proxy/upstream: rights asks the broker through an interface of
//     its own, and knows no handler.
//   - proxy/topicsettings must not import lockstep/proxy/*: topicsettings knows values, not requests.
//   - proxy/client, proxy/groupapi, proxy/adminapi, proxy/transactionapi, proxy/shareapi must not import lockstep/proxy/server:
//     APIs know a client's request, not the server.
//   - proxy/groupapi must not import lockstep/proxy/adminapi: consumer groups and administration are apart.
//   - proxy/adminapi must not import lockstep/proxy/groupapi: consumer groups and administration are apart.
