import type { Rules, Scenario } from './world.ts'

/** The protocol that src/work implements. */
export const PROTOCOL: Rules = {
  recordsBegin: true,
  compensatesUnknown: true,
  compensatesFirst: true,
  recordsBranch: true,
  sweeps: true,
  sharesRow: true,
  awaitsCarried: true,
  awaitsPlain: true,
  returnsSignals: true,
}

const charge = { step: 'charge' } as const
const ship = { step: 'ship' } as const

export const scenarios: Readonly<Record<string, Scenario>> = {
  'two steps': { code: { seq: [charge, ship] }, refuses: ['ship'], faults: { crash: 1, cancel: 1, lost: 1 } },
  'two steps and paused processes': {
    code: { seq: [charge, ship] },
    refuses: ['ship'],
    faults: { pause: 2, late: 1 },
  },
  'plain steps': {
    plain: true,
    code: { seq: [charge, ship] },
    refuses: ['ship'],
    faults: { crash: 1, lost: 1, late: 1 },
  },
  'crash in the first step of a saga that was started in a transaction': {
    unheld: true,
    code: charge,
    refuses: ['charge'],
    faults: { crash: 2, cancel: 1 },
  },
  'the database rejects writes for a while': {
    code: { seq: [charge, ship] },
    faults: { readOnly: 1 },
  },
  'the reply to the start is lost': { code: charge, faults: { startLost: 1 } },
  'the code catches a time-out and charges another card': {
    code: { try: { step: 'card A' }, catch: { step: 'card B' } },
    faults: { crash: 1, lost: 1, late: 1 },
  },
  'with compensateLater, the code charges card B without waiting for the refund of card A': {
    code: { try: { step: 'card A', compensateLater: true }, catch: { step: 'card B' } },
    faults: { crash: 1, lost: 1, late: 1 },
  },
  'two calls, one resource: the code catches a time-out and reserves seat 12 again': {
    code: {
      try: { step: 'reserve', resource: 'seat 12' },
      catch: { step: 'reserve again', resource: 'seat 12' },
    },
    faults: { crash: 1, lost: 1, late: 1 },
  },
  'two calls, one resource: a race against a sleep is lost, and the code reserves seat 12 again': {
    code: {
      seq: [
        { race: [{ step: 'reserve', resource: 'seat 12' }, { sleep: true }] },
        { step: 'reserve again', resource: 'seat 12' },
      ],
    },
    faults: { crash: 1, late: 1 },
  },
  'the code catches the failure of `all` and continues': {
    code: {
      seq: [{ try: { all: [charge, { step: 'flight' }] }, catch: { seq: [] } }, { step: 'train' }],
    },
    refuses: ['flight'],
    faults: { late: 1, crash: 1 },
  },
  'a race whose winner contains a plain `await`': {
    code: { race: [{ seq: [{ await: true }, { step: 'ask A' }] }, { step: 'pay B' }] },
    faults: { crash: 1, late: 1 },
  },
  'a child loses a race': {
    code: { race: [{ child: 'payment' }, { sleep: true }] },
    faults: { crash: 1, cancel: 1 },
  },
  'the loser of a race has received a signal': {
    code: { seq: [{ race: [{ receive: 'paid' }, { receive: 'note' }] }, { receive: 'note' }] },
    signals: ['paid', 'note'],
    faults: { crash: 1 },
  },
  "a transaction on the journal's store": {
    code: { seq: [{ transaction: 'charge' }, { throw: true }] },
    faults: { late: 2, crash: 1 },
  },
  'a transaction step and a concurrent branch': {
    code: {
      all: [
        { seq: [{ await: true }, { transaction: 'stock' }] },
        { seq: [{ step: 'choose' }, { await: true }, charge] },
      ],
    },
    refuses: ['stock'],
    faults: { crash: 1 },
  },
  'a deploy renames the step in flight': {
    code: charge,
    deployed: { step: 'charge card' },
    faults: { crash: 2, retry: 1 },
  },
  'a deploy removes the step in flight': {
    code: { seq: [charge, ship] },
    deployed: ship,
    refuses: ['ship'],
    faults: { crash: 2, retry: 1 },
  },
  'a pivot': {
    code: { seq: [charge, { pivot: 'accept' }] },
    refuses: ['accept'],
    faults: { crash: 1, cancel: 1, late: 1 },
  },
}

/** Maps each rule of the protocol to a scenario that fails if the rule is turned off. */
export const guardedBy: Readonly<Record<keyof Rules, keyof typeof scenarios>> = {
  recordsBegin: 'crash in the first step of a saga that was started in a transaction',
  compensatesUnknown: 'the code catches a time-out and charges another card',
  compensatesFirst: 'two calls, one resource: the code catches a time-out and reserves seat 12 again',
  recordsBranch: 'a race whose winner contains a plain `await`',
  sweeps: 'the reply to the start is lost',
  sharesRow: "a transaction on the journal's store",
  awaitsCarried: 'a transaction step and a concurrent branch',
  awaitsPlain: 'plain steps',
  returnsSignals: 'the loser of a race has received a signal',
}
