import { expect, it } from 'vitest'
import { shownBody } from '../../src/hunt/search/findings/shown-body.ts'

it.each([
  ['{"password":"a\\"b","amount":30}', '{"password":"…","amount":30}'],
  ['{"password":123456,"amount":30}', '{"password":"…","amount":30}'],
  ['{"credentials":{"user":"ada","code":"x"},"amount":30}', '{"credentials":"…","amount":30}'],
  ['{"user":{"tokens":["x","y"],"pwd":"x","pass":"x"}}', '{"user":{"tokens":"…","pwd":"…","pass":"…"}}'],
  ['{"id": 9007199254740993, "passengers": 2}', '{"id": 9007199254740993, "passengers": 2}'],
  ['user%5Bpassword%5D=x&pwd=x&amount=30', 'user%5Bpassword%5D=…&pwd=…&amount=30'],
  ['data={"token":"x"}&amount=30', 'data={"token":"…"}&amount=30'],
  ['{"password":"x", cut off', '{"password":"…", cut off'],
])('shows %s as %s', (body, shown) => {
  expect(shownBody({ method: 'POST', url: '/', headers: {}, body, encoding: 'utf8' })).toBe(shown)
})
