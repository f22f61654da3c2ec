# Apache's image also logs to files in the container, and never deletes them. With this file the broker logs only to
# its standard output, which Docker or Kubernetes limits.
Configuration:
  Appenders:
    Console:
      name: STDOUT
      PatternLayout:
        pattern: "[%d] %p %m (%c)%n"
  Loggers:
    Root:
      level: INFO
      AppenderRef:
        - ref: STDOUT
    # The image's start script requires this list.
    Logger:
      - name: kafka.request.logger
        level: WARN
