# golangci-lint v2; `make lint` runs it at the version pinned in the Makefile.
version: "2"

run:
  build-tags: [e2e, helm, kafka, synctests]
  timeout: 10m

issues:
  max-issues-per-linter: 0
  max-same-issues: 0

linters:
  default: none
  enable:
    - depguard
    - errcheck
    - errorlint
    - forbidigo
    - govet
    - ineffassign
    - nolintlint
    - staticcheck
    - unused
  settings:
    # The import table of the design: what each package never imports, its tests
    # included. A path stands for everything that starts with it, so
    # github.com/hashicorp/raft covers raft-boltdb and raft-wal, and net covers
    # net/http; in lax mode a longer allowed path wins over a denied one.
    depguard:
      rules:
        kafkawire:
          list-mode: lax
          files: ["${base-path}/kafkawire/**"]
          allow: [lockstep/kafkawire]
          deny:
            - {pkg: lockstep/, desc: "kafkawire is a leaf: it knows bytes, not the packages that use them"}
            - {pkg: github.com/hashicorp/raft, desc: "kafkawire knows no replication"}
            - {pkg: net, desc: "kafkawire works on readers and byte slices, not on connections"}
        proxy:
          list-mode: lax
          files: ["${base-path}/proxy/**"]
          deny:
            - {pkg: github.com/hashicorp/raft, desc: "proxy proposes through an interface of its own"}
            - {pkg: go.etcd.io/bbolt, desc: "proxy stores nothing"}
            - {pkg: lockstep/transport, desc: "proxy speaks to clients and its broker, never to peers"}
            - {pkg: lockstep/configs, desc: "proxy is handed its settings by internal/node"}
        # Of internal they may import leaves only.
        below-the-core:
          list-mode: lax
          files: ["${base-path}/proxy/**", "${base-path}/transport/**", "!$test"]
          allow: [lockstep/internal/sys/watch, lockstep/internal/security/hostrules, lockstep/internal/security/quota, lockstep/internal/kafkaconfig,
            lockstep/internal/sys/failpoint, lockstep/internal/sys/finding, lockstep/internal/sys/lookup, lockstep/internal/sys/persistent, lockstep/internal/sys/poison,
            lockstep/internal/sys/tracemark]
          deny:
            - {pkg: lockstep/internal/, desc: "proxy and transport know the core by interfaces of their own"}
            - {pkg: lockstep/fsm, desc: "proxy and transport know the core by interfaces of their own"}
        proxy-contract:
          list-mode: lax
          files: ["${base-path}/proxy/*.go"]
          deny:
            - {pkg: lockstep/proxy/, desc: "proxy says what the client side asks of the node, whoever asks"}
        proxy-memory:
          list-mode: lax
          files: ["${base-path}/proxy/memory/**"]
          allow: [lockstep/proxy/memory]
          deny:
            - {pkg: lockstep/, desc: "memory counts bytes, whoever holds them"}
            - {pkg: net, desc: "memory counts bytes, whoever holds them"}
        proxy-fetchsession:
          list-mode: lax
          files: ["${base-path}/proxy/fetchsession/**"]
          allow: [lockstep/kafkawire, lockstep/internal/testkit/liveheap]
          deny:
            - {pkg: lockstep/, desc: "fetchsession shortens messages, and knows neither the cluster nor the broker"}
        proxy-upstream:
          list-mode: lax
          files: ["${base-path}/proxy/upstream/**"]
          allow: [lockstep/proxy/memory]
          deny:
            - {pkg: lockstep/proxy/, desc: "upstream carries requests to the broker and knows no API"}
            - {pkg: github.com/twmb/franz-go, desc: "upstream carries requests to the broker and knows no API"}
        proxy-rights:
          list-mode: lax
          files: ["${base-path}/proxy/rights/**"]
          allow: [lockstep/proxy/upstream]
          deny:
            - {pkg: lockstep/proxy/, desc: "rights asks the broker through an interface of its own, and knows no handler"}
        topicsettings:
          list-mode: lax
          files: ["${base-path}/proxy/topicsettings/**"]
          deny:
            - {pkg: lockstep/proxy/, desc: "topicsettings knows values, not requests"}
        proxy-client:
          list-mode: lax
          files: ["${base-path}/proxy/client/**", "${base-path}/proxy/groupapi/**", "${base-path}/proxy/adminapi/**", "${base-path}/proxy/transactionapi/**",
            "${base-path}/proxy/shareapi/**"]
          deny:
            - {pkg: lockstep/proxy/server, desc: "APIs know a client's request, not the server"}
        proxy-groupapi:
          list-mode: lax
          files: ["${base-path}/proxy/groupapi/**"]
          deny:
            - {pkg: lockstep/proxy/adminapi, desc: "consumer groups and administration are apart"}
        proxy-adminapi:
          list-mode: lax
          files: ["${base-path}/proxy/adminapi/**"]
          deny:
            - {pkg: lockstep/proxy/groupapi, desc: "consumer groups and administration are apart"}
        fsm:
          list-mode: lax
          files: ["${base-path}/fsm/**"]
          deny:
            - {pkg: net, desc: "fsm is pure: the same entries give the same state on every node"}
            - {pkg: lockstep/proxy, desc: "fsm does not know who proposes"}
            - {pkg: lockstep/transport, desc: "fsm does not know how entries travel"}
        # Tests may draw random commands and read their seeds from files.
        fsm-code:
          list-mode: lax
          files: ["${base-path}/fsm/**", "!$test"]
          deny:
            - {pkg: os, desc: "fsm is pure: no input or output"}
            - {pkg: math/rand, desc: "fsm is pure: nothing random"}
            - {pkg: crypto/rand, desc: "fsm is pure: nothing random"}
        transport:
          list-mode: lax
          files: ["${base-path}/transport/**"]
          deny:
            - {pkg: lockstep/kafkawire, desc: "transport carries bytes and does not look into them"}
            - {pkg: lockstep/fsm, desc: "transport carries bytes and does not look into them"}
            - {pkg: lockstep/proxy, desc: "transport serves peers, not clients"}
        raftnode:
          list-mode: lax
          files: ["${base-path}/internal/raft/raftnode/**"]
          deny:
            - {pkg: lockstep/proxy, desc: "raftnode runs Raft groups and knows no clients"}
        proposer:
          list-mode: lax
          files: ["${base-path}/internal/raft/proposer/**"]
          deny:
            - {pkg: lockstep/internal/raft/raftnode, desc: "proposer reaches its Raft group through its Config"}
            - {pkg: lockstep/proxy, desc: "proposer answers through a Sink and knows no clients"}
        broker:
          list-mode: lax
          files: ["${base-path}/internal/broker/**"]
          deny:
            - {pkg: github.com/hashicorp/raft, desc: "broker writes what it is given and knows no replication"}
            - {pkg: lockstep/fsm, desc: "broker writes what it is given and knows no replication"}
            - {pkg: lockstep/proxy, desc: "broker serves the applier, not clients"}
        apply:
          list-mode: lax
          files: ["${base-path}/internal/replica/apply/**"]
          deny:
            - {pkg: github.com/hashicorp/raft, desc: "apply reads entries through an interface of its own"}
            - {pkg: lockstep/proxy, desc: "apply comes after the commit and knows no clients"}
        apply-parts:
          list-mode: lax
          files: ["${base-path}/internal/replica/apply/*/*.go"]
          allow: [lockstep/internal/replica/apply/backlog, lockstep/internal/replica/apply/logindex, lockstep/internal/replica/apply/spool,
            lockstep/internal/replica/apply/store, lockstep/internal/replica/apply/topics]
          deny:
            - {pkg: lockstep/internal/replica/apply, desc: "the applier's parts know no lanes"}
        repair:
          list-mode: lax
          files: ["${base-path}/internal/replica/repair/**"]
          deny:
            - {pkg: github.com/hashicorp/raft, desc: "repair compares logs with the state machine's hashes and reads no Raft log"}
            - {pkg: lockstep/proxy, desc: "repair serves the applier, not clients"}
            - {pkg: lockstep/internal/replica/apply, desc: "repair sees the applier's lanes through interfaces of its own"}
        rebuild:
          list-mode: lax
          files: ["${base-path}/internal/replica/rebuild/**"]
          allow: [lockstep/internal/replica/apply/notes, lockstep/internal/replica/apply/store, lockstep/internal/replica/apply/topics]
          deny:
            - {pkg: lockstep/internal/replica/apply, desc: "rebuild sees the applier's lanes through repair.Replica"}
        foreigntopics:
          list-mode: lax
          files: ["${base-path}/internal/replica/foreigntopics/**"]
          allow: [lockstep/internal/replica/foreigntopics, lockstep/internal/kafkaconfig, lockstep/internal/testkit/samples, lockstep/internal/broker, lockstep/fsm, lockstep/kafkawire,
            lockstep/internal/sys/progress, lockstep/internal/replica/offsetgap]
          deny:
            - {pkg: lockstep/, desc: "foreigntopics reads the broker, and asks the applier through an interface of its own"}
        partlog:
          list-mode: lax
          files: ["${base-path}/fsm/partlog/**"]
          allow: [lockstep/kafkawire, lockstep/fsm/codec]
          deny:
            - {pkg: lockstep/, desc: "partlog is a leaf: it describes a log and knows nobody who writes or reads it"}
        aclsync:
          list-mode: lax
          files: ["${base-path}/internal/security/aclsync/**"]
          deny:
            - {pkg: github.com/hashicorp/raft, desc: "aclsync reads the catalog through an interface of its own"}
            - {pkg: lockstep/proxy, desc: "aclsync follows the catalog and knows no clients"}
        fitness:
          list-mode: lax
          files: ["${base-path}/internal/cluster/fitness/**"]
          deny:
            - {pkg: lockstep/, desc: "fitness is pure: it is given what nodes announce, and the time"}
        replicastate:
          list-mode: lax
          files: ["${base-path}/internal/replica/replicastate/**"]
          allow: [lockstep/fsm]
          deny:
            - {pkg: lockstep/, desc: "replicastate is pure: it is given what a node has"}
            - {pkg: time, desc: "replicastate is pure: it is given what a node has"}
        # The four parts of a node in its cluster. Their tests connect all of them.
        monitor:
          list-mode: lax
          files: ["${base-path}/internal/cluster/monitor/**", "${base-path}/internal/cluster/clientview/**", "${base-path}/internal/cluster/announce/**", "!$test"]
          deny:
            - {pkg: lockstep/internal/requests, desc: "monitor knows the other nodes, and none of its users"}
            - {pkg: lockstep/internal/cluster/controller, desc: "monitor reports changes through an interface of its own"}
            - {pkg: lockstep/internal/adopt, desc: "monitor knows the other nodes, and none of its users"}
            - {pkg: lockstep/internal/cluster/status, desc: "monitor knows the other nodes, and none of its users"}
        controller:
          list-mode: lax
          files: ["${base-path}/internal/cluster/controller/**", "!$test"]
          deny:
            - {pkg: lockstep/internal/requests, desc: "controller proposes through an interface of its own"}
            - {pkg: lockstep/internal/adopt, desc: "adopted topics are topics like any other"}
        adopt:
          list-mode: lax
          files: ["${base-path}/internal/adopt/*.go", "!$test"]
          deny:
            - {pkg: lockstep/internal/requests, desc: "adopt proposes through an interface of its own"}
            - {pkg: lockstep/internal/cluster/controller, desc: "the controller opens adopted topics by itself"}
        requests:
          list-mode: lax
          files: ["${base-path}/internal/requests/**", "!$test"]
          allow: [lockstep/internal/requests]
          deny:
            - {pkg: lockstep/internal/cluster/controller, desc: "the controller follows the catalog, not the requests of clients"}
            - {pkg: lockstep/internal/adopt, desc: "requests asks about topics through an interface of its own"}
        transactions:
          list-mode: lax
          files: ["${base-path}/internal/transactions/**", "!$test"]
          deny:
            - {pkg: lockstep/internal/requests, desc: "transactions appends and proposes through an interface of its own"}
            - {pkg: lockstep/internal/cluster/controller, desc: "the controller follows the catalog, not the requests of clients"}
            - {pkg: lockstep/internal/broker, desc: "markers reach the broker through the log"}
        coordinator:
          list-mode: lax
          files: ["${base-path}/internal/groups/coordinator/**"]
          allow: [lockstep/internal/groups/coordinator, lockstep/internal/kafkaconfig/groupconfig, lockstep/internal/sys/finding, lockstep/fsm, lockstep/kafkawire]
          deny:
            - {pkg: lockstep/, desc: "coordinator judges members and commits through an interface of its own"}
            - {pkg: github.com/hashicorp/raft, desc: "coordinator commits through an interface of its own"}
            - {pkg: net, desc: "coordinator is handed decoded requests"}
        configs:
          list-mode: lax
          files: ["${base-path}/configs/**"]
          allow: [lockstep/configs, lockstep/internal/sys/smallfile]
          deny:
            - {pkg: lockstep/, desc: "configs is a leaf: each package is handed its own settings by internal/node"}
        floating:
          list-mode: lax
          files: ["!${base-path}/internal/floating/**", "!${base-path}/internal/node/*.go", "!${base-path}/internal/ops/doctor/**", "!${base-path}/cmd/**"]
          deny:
            - {pkg: lockstep/internal/floating, desc: "the core knows floating addresses only from announcements"}
        progress:
          list-mode: lax
          files: ["${base-path}/internal/sys/progress/**"]
          allow: [lockstep/internal/sys/progress]
          deny:
            - {pkg: lockstep/, desc: "progress is a leaf that every command may use"}
        watch:
          list-mode: lax
          files: ["${base-path}/internal/sys/watch/**"]
          allow: [lockstep/internal/sys/watch]
          deny:
            - {pkg: lockstep/, desc: "watch is a leaf that every package may use"}
        verify:
          list-mode: lax
          files: ["${base-path}/internal/ops/verify/**"]
          deny:
            - {pkg: lockstep/proxy, desc: "verify asks the nodes' admin ports"}
            - {pkg: lockstep/internal/raft/raftnode, desc: "verify asks the nodes' admin ports"}
            - {pkg: github.com/hashicorp/raft, desc: "verify asks the nodes' admin ports"}
        doctor:
          list-mode: lax
          files: ["${base-path}/internal/ops/doctor/**"]
          deny:
            - {pkg: lockstep/proxy/server, desc: "doctor looks at a node from outside, and starts none"}
            - {pkg: lockstep/internal/raft/raftnode, desc: "doctor looks at a node from outside, and starts none"}
            - {pkg: github.com/hashicorp/raft, desc: "doctor looks at a node from outside, and starts none"}
            - {pkg: github.com/spf13/cobra, desc: "flags and printing belong to cmd/lockstep"}
        brokersettings:
          list-mode: lax
          files: ["${base-path}/internal/adopt/brokersettings/**", "!$test"]
          allow: [lockstep/configs, lockstep/internal/kafkaconfig, lockstep/internal/sys/shell]
          deny:
            - {pkg: lockstep/, desc: "brokersettings judges a map, wherever it came from"}
            - {pkg: os, desc: "brokersettings judges a map, wherever it came from"}
        backup-reading:
          list-mode: lax
          files: ["${base-path}/internal/backup/format/**", "${base-path}/internal/backup/store/**", "${base-path}/internal/backup/archive/**"]
          allow: [lockstep/internal/backup/, lockstep/internal/security/keyfile, lockstep/internal/sys/durable, lockstep/internal/sys/smallfile, lockstep/internal/testkit/storetest, lockstep/e2e/harness/stores, lockstep/configs, lockstep/internal/kafkaconfig, lockstep/kafkawire]
          deny:
            - {pkg: lockstep/, desc: "a backup is read without a cluster, and its format must not follow the state machine's"}
        container:
          list-mode: lax
          files: ["${base-path}/internal/ops/container/**"]
          allow: [lockstep/internal/ops/kafkaconf, lockstep/internal/ops/relay, lockstep/internal/sys/shell, lockstep/internal/sys/smallfile]
          deny:
            - {pkg: lockstep/, desc: "container knows images and Compose, and nothing of nodes"}
        whereis:
          list-mode: lax
          files: ["${base-path}/internal/ops/whereis/**"]
          allow: [lockstep/configs]
          deny:
            - {pkg: lockstep/, desc: "whereis compares a configuration with names and addresses, for init and doctor alike"}
        drill:
          list-mode: lax
          files: ["${base-path}/internal/demo/drill/**"]
          allow: [lockstep/internal/demo/drill, lockstep/internal/ops/kafkaclient, lockstep/internal/testkit/testaddr]
          deny:
            - {pkg: lockstep/, desc: "drill is a client like any other: it takes no package's word"}
        admin:
          list-mode: lax
          files: ["${base-path}/internal/admin/*.go"]
          deny:
            - {pkg: lockstep/proxy, desc: "admin reports on the node through interfaces of its own"}
        # Commands import the node, and the node imports its parts. TestFoldersFormLayers forbids all other cycles between folders.
        node:
          list-mode: lax
          files: ["${base-path}/internal/node/**"]
          deny:
            - {pkg: lockstep/internal/ops, desc: "a node runs no command's code: move what both need below the node"}
        below-the-node:
          list-mode: lax
          files: ["${base-path}/internal/admin/**", "${base-path}/internal/adopt/**"]
          deny:
            - {pkg: lockstep/internal/node, desc: "the node hands its parts what they need"}
            - {pkg: lockstep/internal/ops, desc: "a node runs no command's code: move what both need below the node"}
        kafkaconfig:
          list-mode: lax
          files: ["${base-path}/internal/kafkaconfig/**"]
          allow: [lockstep/internal/kafkaconfig]
          deny:
            - {pkg: lockstep/, desc: "kafkaconfig is a leaf that the proxy and the commands share"}
        # Its tests may speak to it with the package that will.
        embedded:
          list-mode: lax
          files: ["${base-path}/internal/demo/embedded/**", "!$test"]
          allow: [lockstep/internal/demo/embedded, lockstep/internal/demo/child, lockstep/kafkawire, lockstep/internal/sys/watch]
          deny:
            - {pkg: lockstep/, desc: "the embedded broker stands for a foreign process"}
            - {pkg: github.com/hashicorp/raft, desc: "the embedded broker stands for a foreign process"}
        weakbroker:
          list-mode: lax
          files: ["${base-path}/internal/testkit/weakbroker/*.go"]
          allow: [lockstep/internal/testkit/weakbroker, lockstep/internal/testkit/wiretest, lockstep/kafkawire]
          deny:
            - {pkg: lockstep/, desc: "weakbroker stands for a foreign process"}
        # groupsides_test.go also asks the coordinator without a node around it, and
        # brokertransactions_test.go gives the broker's client a real Kafka in the same way.
        # settingstable_test.go and unknown_test.go compare tables in the code with Kafka's own.
        # certain_test.go compares the node's check of a batch with Kafka's LogValidator.
        # extremeconfigs_test.go tries each topic config that the code passes on to a broker.
        # segmentfiles gives the writer of Kafka's files each tested release, without a node.
        e2e:
          list-mode: lax
          files: ["${base-path}/e2e/**", "!${base-path}/e2e/protocol/groupsides_test.go", "!${base-path}/e2e/brokertransactions_test.go",
            "!${base-path}/e2e/settingstable_test.go", "!${base-path}/e2e/unknown_test.go", "!${base-path}/e2e/protocol/certain_test.go",
            "!${base-path}/e2e/bench/bareraft/**", "!${base-path}/e2e/segmentfiles/**", "!${base-path}/e2e/extremeconfigs_test.go"]
          allow: [lockstep/e2e, lockstep/internal/testkit/mutant, lockstep/internal/testkit/testcert]
          deny:
            - {pkg: lockstep/, desc: "e2e tests the binary from outside and shares none of its code"}
            - {pkg: github.com/hashicorp/raft, desc: "e2e tests the binary from outside"}
        # The fake broker may prove nothing about Kafka, and serve nothing but
        # the demo and fast tests.
        kfake:
          list-mode: lax
          files: ["!${base-path}/internal/demo/embedded/**", "!${base-path}/internal/testkit/brokertest/**", "!$test"]
          deny:
            - {pkg: github.com/twmb/franz-go/pkg/kfake, desc: "only internal/demo/embedded and tests run the fake broker"}
        # Tests may use it as one more real client.
        sarama:
          list-mode: lax
          files: ["!${base-path}/internal/ops/kafkaclient/**", "!${base-path}/e2e/**", "!$test"]
          deny:
            - {pkg: github.com/IBM/sarama, desc: "commands use it through internal/ops/kafkaclient, and a node has internal/broker"}
        kafkaclient:
          list-mode: lax
          files: ["${base-path}/internal/ops/kafkaclient/**", "!$test"]
          allow: [github.com/twmb/franz-go/pkg/sasl]
          deny:
            - {pkg: lockstep/, desc: "kafkaclient is a second opinion: it shares no codec with the node"}
            - {pkg: github.com/twmb/franz-go, desc: "kafkaclient is a second opinion: it shares no codec with the node"}
        plumbing:
          list-mode: lax
          files: [$all]
          allow: [github.com/KimMachineGun/automemlimit/memlimit, github.com/coreos/go-systemd/v22]
          deny:
            - {pkg: github.com/KimMachineGun/automemlimit, desc: "importing it sets the collector's limit, which cmd/lockstep derives from the budget: use its package memlimit"}
            - {pkg: github.com/coreos/go-systemd, desc: "only raft-wal needs this old version: use go-systemd/v22"}
        testkit:
          list-mode: lax
          files: ["!${base-path}/internal/testkit/**", "!${base-path}/e2e/**", "!$test"]
          deny:
            - {pkg: lockstep/internal/testkit, desc: "the product imports no test code"}
            - {pkg: lockstep/e2e, desc: "the product imports no test code"}
    errcheck:
      # What must be durable is synced first, and the error of Sync is checked;
      # closing afterwards, or after reading, has nothing left to report. A
      # deadline cannot be set only on a closed connection, and the next read
      # or write says so. A table that cannot be printed has nobody to tell.
      exclude-functions:
        - (io.Closer).Close
        - (io.ReadCloser).Close
        - (net.Conn).Close
        - (net.Conn).SetDeadline
        - (net.Conn).SetReadDeadline
        - (net.Conn).SetWriteDeadline
        - (net.Listener).Close
        - (*net.TCPConn).Close
        - (*os.File).Close
        - (*github.com/gofrs/flock.Flock).Close
        - (*math/rand.Rand).Read
        - (*math/rand/v2.ChaCha8).Read
        - fmt.Fprint
        - fmt.Fprintf
        - fmt.Fprintln
    forbidigo:
      analyze-types: true
      forbid:
        - pattern: ^time\.Sleep$
          msg: wait on a channel, an index or a context; a sleep is too short on a busy machine and too long on any other
        - pattern: ^fmt\.Print(|f|ln)$
          msg: only cmd prints; log through hclog, or write to an io.Writer that was handed over
        - pattern: ^kerr\.(\w+AuthorizationFailed|SecurityDisabled)$
          msg: only proxy/rights reads a broker's answer for a permission
        - pattern: ^(print|println)$
          msg: left over from debugging
    # The default checks without the quick fixes, which are matters of taste.
    staticcheck:
      checks: [all, -ST1000, -ST1003, -ST1016, -ST1020, -ST1021, -ST1022, -QF*]
    nolintlint:
      require-explanation: true
      require-specific: true
  exclusions:
    rules:
      # Raft is a name.
      - source: '"Raft group '
        linters: [staticcheck]
        text: ST1005
      - path: ^(cmd|e2e/bench/bare\w+)/
        linters: [forbidigo]
        text: fmt\.Print
      - path: ^(proxy/rights|internal|cmd|kafkawire)/|_test\.go$|^e2e/harness/
        linters: [forbidigo]
        text: only proxy/rights
      # A test ends before an error of Close could matter to it.
      - path: _test\.go$|^e2e/harness/
        linters: [errcheck]
        text: \.Close
