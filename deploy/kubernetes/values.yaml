# For deploy/kubernetes-check: all pods on one small machine.
image: {repository: check.invalid/lockstep, tag: "1", pullPolicy: Never}
spread: preferred
node:
  resources: {requests: {cpu: 10m, memory: 64Mi}}
witness:
  resources: {requests: {cpu: 10m, memory: 64Mi}}
broker:
  image: check.invalid/kafka:1
  heap: 256M
  resources: {requests: {cpu: 10m, memory: 64Mi}}
  config:
    num.partitions: 6
    offsets.topic.num.partitions: 2
    log.cleaner.dedupe.buffer.size: 8388608
