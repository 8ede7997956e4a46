/** A competitor estimates a shop's sales from two ids. That works with sequential ids, and not with opaque ones. */
import { createIdGenerator, defineIdType, feistel, memoryCounter } from 'holdfast/id'

// Choose your own random 64-bit key, keep it secret, and never change it. With `multiplicative`, two consecutive ids would
// reveal the key.
const KEY = '0x7c3a91e45db2086f'
const OrderId = defineIdType('ORD', { checkDigit: true })
// The counter is unused, because the orders already have numbers, as a table's sequence would assign them.
const ids = createIdGenerator(memoryCounter(), { instance: 1, permutation: feistel({ key: BigInt(KEY) }) })

// The database keeps its sequential keys. A number is permuted only when it leaves the shop.
const toPublic = (number: bigint) => OrderId.encode(ids.encode({ instance: 1, sequence: number }))
const fromPublic = (text: string) => ids.decode(OrderId.decode(text)).sequence

const [monday, friday] = [1_041n, 1_292n]
console.log('A competitor orders on Monday and on Friday, and subtracts the two ids.')
console.log(`In that time, the shop has taken ${friday - monday} orders.`)

spy('Sequential ids', `${monday}`, `${friday}`, BigInt)
// Anyone can read an id's letters as a number. That needs no key.
spy('Opaque ids', toPublic(monday), toPublic(friday), (text) => OrderId.decode(text))

const logLine = `12:07:31 ERROR payment declined order=${toPublic(1_187n)}`
const found = /ORD_\w+/.exec(logLine)?.[0] ?? ''
console.log(`
An operator has the key, and decodes an id from the log
  ${logLine}
  ${found} is order number ${fromPublic(found)}. The command line says so too:
  holdfast id decode ${found} \\
    --permutation feistel --key ${KEY}

Opaque ids hide your volume. They are not encryption or access control.

Read next: examples/ids/main.ts`)

function spy(title: string, first: string, second: string, toNumber: (id: string) => bigint): void {
  const difference = toNumber(second) - toNumber(first)
  const estimate = difference < 0n ? -difference : difference
  const verdict = estimate === friday - monday ? 'exactly right' : 'useless'
  console.log(`
${title}
  Monday    ${first}
  Friday    ${second}
  estimate  ${estimate.toLocaleString('en')} orders, which is ${verdict}`)
}
