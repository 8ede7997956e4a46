import { describe, onTestFinished } from 'vitest'
import { describeWith, natsServer } from '#support/servers'
import { storeKinds } from '#support/stores'
import { databaseBroker } from '../../../../src/index.ts'
import { freshShop } from '../../../api/messages/shop.ts'
import { openBroker } from '../open-broker.ts'
import { describeTwoStores } from './suite.ts'

describe.each(storeKinds)('a queue on %s', (kind) => {
  describeTwoStores(async () => {
    const { hf } = await freshShop(kind)
    return () => databaseBroker(hf, { sweepIntervalMs: 500 })
  })
})

describeWith(await natsServer(), 'NATS', (url) => {
  describeTwoStores(async () => {
    const closers: (() => unknown)[] = []
    onTestFinished(async () => void (await Promise.all(closers.map((close) => close()))))
    return async () => {
      const { broker, close } = await openBroker(url)
      closers.push(close)
      return broker
    }
  })
})
