import { describe, expect, it } from 'vitest'
import { errorText } from '../../../src/core/errors/error-text.ts'
import { withoutLogins } from '../../../src/core/text/secrets.ts'

const textOf = (message: string) => errorText(new Error(message))

it.each([
  'Delete from wishlist failed - the item is locked',
  'delete from "wishlist" failed - the item is locked',
  'could not sync: insert into the archive was refused - the quota is used up',
  'Select a seat from "Economy" - none is left',
  'select a seat from "Economy" where possible - none is left',
  'update "profile" failed: the limit is set to < 5 - try again',
  'with "express" delivery: where is the parcel? - nobody knows',
  'the payment failed - detail: the card has expired',
  'quantity out of range: "12" - choose "1" to "9"',
  'no answer from https://files.example/menu?page=2&keyword=soup',
])('does not redact the error message %j, which only resembles SQL', (sentence) =>
  expect(textOf(sentence)).toBe(sentence),
)

it.each([
  'key',
  'api-key',
  'accessKey',
  'subscription-key',
  'client_secret',
  'sig',
  'X-Amz-Signature',
  'X-Amz-Security-Token',
  'X-Goog-Credential',
])('hides the parameter %s of a URL', (name) => {
  const address = `no answer from https://files.example/menu?page=2&${name}=`
  expect(textOf(`${address}hunter2&size=3`)).toBe(`${address}***&size=3`)
})

it.each([
  `insert into "account" ("iban") values ('hunter2') - it failed`,
  `INSERT INTO account VALUES('hunter2') - it failed`,
  `insert into account (iban) select 'hunter2' - it failed`,
  `update "shop"."account" as "a" set "iban" = 'hunter2' - it failed`,
  `update account set iban='hunter2' - it failed`,
  `delete from account where iban in ('hunter2') - it failed`,
  `select * from "account" where "iban" like 'hunter2' - it failed`,
  `select id from account where iban = 'a - b: hunter2' - it failed`,
  `select 'hunter2' as "iban" from "account" - it failed`,
  `with "old" as (select * from "account" where "iban" = 'hunter2') select 1 - it failed`,
  'it failed\n - detail: Failing row contains (hunter2).',
  'it failed - detail: Key (iban)=(hunter2) already exists.',
])('redacts %j inside an error of the application', (message) =>
  expect(textOf(`could not save: ${message}`)).toBe('could not save: it failed'),
)

describe('the time to redact a text', () => {
  // With a quadratic algorithm, each of these texts would take many minutes, and the test would time out.
  const long = (piece: string) => `unknown address: ${piece.repeat(2_000_000 / piece.length)} - sorry`

  it.each([
    'a://b:1/',
    'Invalid `a` invocation ',
    'Invalid `',
    ': select ',
    ': update ',
    ': with a',
    'Failed query: ',
    'out of range: "',
    'value "',
    '?key',
    ' ',
    'a',
  ])('is linear for a repeated %j', (piece) => {
    expect(textOf(long(piece))).toMatch(/^unknown address: /)
    expect(withoutLogins(long(piece))).toMatch(/^unknown address: /)
  })
})
