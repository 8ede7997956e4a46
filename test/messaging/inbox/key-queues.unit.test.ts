import { describe, expect, it } from 'vitest'
import { fc } from '#support/random/fast-check'
import { type KeyQueue, KeyQueues } from '../../../src/messaging/inbox/key-queues.ts'

type Owner = { readonly name: string }

describe('KeyQueues', () => {
  it('runs each item once and in key order, for any sequence of operations', async () => {
    const action = fc.oneof(
      fc.record({ kind: fc.constant('push' as const), key: fc.constantFrom('a', 'b', 'c', null) }),
      fc.record({
        kind: fc.constantFrom('take', 'finish', 'requeue', 'pause', 'wake', 'aside'),
        pick: fc.nat(7),
      }),
    )
    await fc.assert(
      fc.property(fc.array(action, { maxLength: 200 }), (actions) => {
        const owner: Owner = { name: 'o' }
        const keyQueues = new KeyQueues<{ key: string | null; n: number }, Owner>()
        keyQueues.open(owner)
        const busy: KeyQueue<{ key: string | null; n: number }, Owner>[] = []
        const paused: typeof busy = []
        const done: { key: string | null; n: number }[] = []
        const aside = new Set<number>()
        let n = 0
        const finish = (keyQueue: (typeof busy)[number]) => {
          done.push(keyQueue.items[0] as { key: string | null; n: number })
          keyQueues.finish(keyQueue, 1)
        }
        const take = () => {
          const keyQueue = keyQueues.peek()
          if (keyQueue !== undefined) {
            keyQueues.take(keyQueue)
            busy.push(keyQueue)
          }
        }
        const wake = (pick: number) => {
          const [keyQueue] = paused.splice(pick % Math.max(1, paused.length), 1)
          if (keyQueue !== undefined) keyQueues.wake(keyQueue)
        }
        const endTurn = (kind: string, keyQueue: (typeof busy)[number]) => {
          if (kind === 'finish') finish(keyQueue)
          else if (kind === 'requeue') keyQueues.requeue(keyQueue)
          else if (kind === 'pause') {
            keyQueues.pause(keyQueue)
            paused.push(keyQueue)
          } else {
            aside.add((keyQueue.items[0] as { n: number }).n)
            paused.push(keyQueues.setAside(keyQueue))
          }
        }
        const perform = (act: (typeof actions)[number]) => {
          if (act.kind === 'push') keyQueues.push(owner, act.key, { key: act.key, n: n++ })
          else if (act.kind === 'take') take()
          else if (act.kind === 'wake') wake(act.pick)
          else {
            const [keyQueue] = busy.splice(act.pick % Math.max(1, busy.length), 1)
            if (keyQueue !== undefined) endTurn(act.kind, keyQueue)
          }
        }
        for (const act of actions) {
          perform(act)
          expect(new Set(busy).size).toBe(busy.length)
        }
        for (const keyQueue of busy) finish(keyQueue)
        for (const keyQueue of paused) keyQueues.wake(keyQueue)
        for (let keyQueue = keyQueues.peek(); keyQueue !== undefined; keyQueue = keyQueues.peek()) {
          keyQueues.take(keyQueue)
          finish(keyQueue)
        }
        expect(done.map((work) => work.n).sort((x, y) => x - y)).toEqual(
          Array.from({ length: n }, (_, i) => i),
        )
        for (const key of ['a', 'b', 'c']) {
          const order = done.filter((work) => work.key === key && !aside.has(work.n)).map((work) => work.n)
          expect(order).toEqual([...order].sort((x, y) => x - y))
        }
        expect(keyQueues.size).toBe(0)
      }),
    )
  })

  it('drops only the items of the given owner', () => {
    const [one, two]: Owner[] = [{ name: 'one' }, { name: 'two' }] as [Owner, Owner]
    const keyQueues = new KeyQueues<string, Owner>()
    keyQueues.open(one as Owner)
    keyQueues.open(two as Owner)
    keyQueues.push(one as Owner, 'k', 'a')
    keyQueues.push(two as Owner, 'k', 'b')
    keyQueues.drop(one as Owner)
    expect(keyQueues.size).toBe(1)
    const keyQueue = keyQueues.peek() as KeyQueue<string, Owner>
    expect(keyQueue.items).toEqual(['b'])
    keyQueues.push(one as Owner, 'k', 'late')
    expect(keyQueues.size).toBe(1)
  })
})
