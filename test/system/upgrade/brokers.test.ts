import { it } from 'vitest'
import { describeWith, natsServer, rabbitmqServer } from '#support/servers'
import { upgradeThroughBroker } from './through-broker.ts'

const [NATS, RabbitMQ] = await Promise.all([natsServer(), rabbitmqServer()])

for (const [name, server] of Object.entries({ NATS, RabbitMQ }))
  describeWith(server, name, (url) => {
    it('delivers the messages of each release to the other, once and in order', () =>
      upgradeThroughBroker(url))
  })
