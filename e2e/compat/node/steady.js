// ../java/Steady.java with KafkaJS: the same arguments and the same lines, for producers and consumers of all partitions.
'use strict'
const crypto = require('crypto')
const { setTimeout: pause } = require('timers/promises')
const { Kafka, logLevel } = require('kafkajs')

const [bootstrap, written, read, count, tag, clients] = process.argv.slice(2)
const connect = () => new Kafka({ brokers: bootstrap.split(','), logLevel: logLevel.NOTHING })

// Each send has one partition, as docs/applications/client-settings.md advises.
async function producer(name, say) {
  const client = connect().producer()
  await client.connect()

  for (let p = 0; p < Number(count); p++) {
    (async () => {
      for (let n = 0; ; n++) {
        await client.send({ topic: written, messages: [{ partition: p, value: `${tag} ${name} ${n}` }] }).then(() => say(p, n), () => say('failed', n))
        await pause(500)
      }
    })()
  }
}

async function consumer(_, say) {
  const client = connect().consumer({ groupId: crypto.randomUUID() })
  await client.connect()
  await client.subscribe({ topic: read })

  const next = new Map()
  await client.run({
    eachMessage: async ({ partition, message }) => {
      const offset = Number(message.offset)
      say(offset > (next.get(partition) ?? offset) ? 'failed' : partition)
      next.set(partition, offset + 1)
    },
  })
}

for (const name of clients.split(',')) {
  const say = (what, number = 0) => console.log(name, what, Date.now(), number)
  say('began')

  const role = { producer, consumer }[name.split('/')[0]]
  role(name, say).catch((e) => {
    console.error(e)
    say('failed')
  })
}
