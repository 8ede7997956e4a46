import { expect, it } from 'vitest'
import { freshHoldfast } from '#support/fresh-holdfast'

it('calls a job a job in its errors', async () => {
  await using fresh = await freshHoldfast('postgres')
  const { hf } = fresh
  const [mail, other] = [hf.job('mail', async (_n: number) => {}), hf.job('other', async (_n: number) => {})]
  const cancelled = await mail.start(hf, 1, { id: 'a' })
  await mail.start(hf, 1, { id: 'b' })
  await cancelled.cancel()
  for (const call of [
    () => cancelled.result(),
    () => mail.start(hf, 2, { id: 'b' }),
    () => other.start(hf, 1, { id: 'b' }),
    () => mail.get('none').result(),
    () => mail.get('none').state(),
    () => mail.get('none').cancel(),
    () => mail.get('b').result({ sigal: 1 } as never),
    async () => hf.worker([mail, mail]),
  ]) {
    const { message } = await call().then(
      () => expect.unreachable(),
      (error) => error,
    )
    expect(message).toMatch(/\bjob\b/)
    expect(message).not.toMatch(/saga/i)
  }
})
