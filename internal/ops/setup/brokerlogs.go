package setup

import (
	"fmt"
	"path/filepath"
)

// brokerLogText replaces Kafka's config/log4j2.yaml, which never deletes a file.
const brokerLogText = `# Written by lockstep init install, which does not change it again. Each log keeps ten files of 20 MB.
Configuration:
  Appenders:
    Console:
      name: journal
      PatternLayout: {pattern: "%[1]s"}
    RollingFile:
      - name: server
        fileName: "${sys:kafka.logs.dir}/server.log"
        filePattern: "${sys:kafka.logs.dir}/server.log.%%i"
        PatternLayout: {pattern: "%[1]s"}
        SizeBasedTriggeringPolicy: {size: 20 MB}
        DefaultRolloverStrategy: {max: 9}
      - name: authorizer
        fileName: "${sys:kafka.logs.dir}/kafka-authorizer.log"
        filePattern: "${sys:kafka.logs.dir}/kafka-authorizer.log.%%i"
        PatternLayout: {pattern: "%[1]s"}
        SizeBasedTriggeringPolicy: {size: 20 MB}
        DefaultRolloverStrategy: {max: 9}
  Loggers:
    Root:
      level: INFO
      AppenderRef: [{ref: journal}, {ref: server}]
    Logger:
      - {name: kafka.request.logger, level: WARN}
      - {name: kafka.authorizer.logger, level: INFO, additivity: false, AppenderRef: {ref: authorizer}}
`

func (in *installer) brokerLogConfig() string {
	return filepath.Join(in.dir, in.NewBroker.Unit+"-log4j2.yaml")
}

// placeBrokerLogConfig plans the file that limits the broker's logs. One that exists is the operator's.
func (in *installer) placeBrokerLogConfig() {
	if file := in.brokerLogConfig(); !exists(file) {
		text := fmt.Appendf(nil, brokerLogText, "[%d] %p %m (%c)%n")
		in.changes = append(in.changes, change{path: file, data: text, mode: 0o644, uid: -1, gid: -1})
	}
}
