// ../java/Ordinary.java with KafkaJS: the same arguments and the same lines.
'use strict'
const { existsSync } = require('fs')
const { setTimeout: pause } = require('timers/promises')
const { Kafka } = require('kafkajs')

const [bootstrap, name] = process.argv.slice(2)
const setting = (key, otherwise) => process.env[`ORDINARY_${key}`] ?? otherwise
const secondTopic = setting('SECOND_TOPIC', '')
const topics = [setting('TOPIC', 'orders'), secondTopic].filter(Boolean)

const say = (...what) => console.log(Date.now(), what.join(' ').replaceAll('\n', ' '))
const roleOn = (topic, role) => (topic === secondTopic ? `second-${role}` : role)
const kafka = (role) => new Kafka({ brokers: bootstrap.split(','), clientId: `ordinary.${name}.${role}` })
const record = (topic, id) => ({ topic, messages: [{ key: id, value: id }] })

async function waitWhileIdle() {
  while (existsSync(setting('IDLE_FILE', ''))) await pause(200)
}

// Each send has one partition, as docs/applications/client-settings.md advises.
async function produce(topic) {
  const role = roleOn(topic, 'producer')
  const producer = kafka(role).producer()
  await producer.connect()
  for (let n = 0; ; n++) {
    await waitWhileIdle()
    const id = `${name}-${n}`
    try {
      const [stored] = await producer.send(record(topic, id))
      say(role, 'ok', id, stored.partition, stored.baseOffset)
    } catch (e) {
      say(role, 'failed', e)
    }
    await pause(Number(setting('RECORD_MS', 50)))
  }
}

// The library restarts a consumer after a retriable error. After any other error the application must do so.
async function consume() {
  const consumer = kafka('consumer').consumer({ groupId: name })
  const eachMessage = async ({ topic, partition, message }) => say(roleOn(topic, 'consumer'), 'ok', message.value, partition, message.offset)
  consumer.on(consumer.events.CRASH, async ({ payload }) => {
    say('consumer', payload.restart ? 'failed' : 'renewed', payload.error)
    if (payload.restart) return
    await pause(1000)
    await consumer.run({ eachMessage })
  })
  await consumer.connect()
  await consumer.subscribe({ topics })
  await consumer.run({ eachMessage })
}

// The library reads only in a group. Its manual says that an application with its own offsets commits nothing, and seeks.
async function assign(offsets) {
  const consumer = kafka('assigned').consumer({ groupId: `${name}-unused` })
  const eachMessage = async ({ partition, message }) => {
    say('assigned ok', message.value, partition, message.offset)
    offsets[partition] = String(Number(message.offset) + 1)
  }
  consumer.on(consumer.events.CRASH, ({ payload }) => say('assigned failed', payload.error))
  consumer.on(consumer.events.GROUP_JOIN, () => offsets.forEach((offset, partition) => consumer.seek({ topic: topics[0], partition, offset })))
  await consumer.connect()
  await consumer.subscribe({ topics })
  await consumer.run({ autoCommit: false, eachMessage })
}

async function transaction(producer, id) {
  const open = await producer.transaction()
  for (const half of [`${id}/a`, `${id}/b`]) {
    await open.send(record('payments', half))
    await pause(setting('TRANSACTION_MS', 500) / 2)
  }
  await open.commit()
  say('transactions ok', id, 0, 0)
}

// It makes a new producer after every error. The library's manual requires the two other settings.
async function transact() {
  for (let n = 0; ; n++) {
    const producer = kafka('transactions').producer({ transactionalId: name, idempotent: true, maxInFlightRequests: 1 })
    try {
      await producer.connect()
      for (; ; n++) {
        await waitWhileIdle()
        await transaction(producer, `${name}-${n}`)
      }
    } catch (e) {
      say('transactions unknown', `${name}-${n}`, 0, 0)
      say('transactions renewed', e)
    }
    producer.disconnect().catch((e) => say('transactions failed', e))
    await pause(1000)
  }
}

consume()
if (setting('OFFSETS', '')) {
  assign(setting('OFFSETS').split(','))
} else {
  topics.forEach(produce)
  transact()
}
