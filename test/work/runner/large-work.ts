import type { Holdfast, OwnTransaction } from 'holdfast'

export const MEGABYTE = 'x'.repeat(1_000_000)

export function defineLargeWork(hf: Holdfast<OwnTransaction>) {
  return {
    index: hf.job('index', (text: string) => text.length, { concurrencyPerWorker: 2 }),
    upload: hf.saga('upload', async (s) => {
      await s.transaction('open', () => {})
      await s.receive('done')
    }),
    download: hf.saga('download', async (s, parts: number) => {
      for (let part = 0; part < parts; part++) await s.step('part', () => MEGABYTE)
      await s.step('close', () => {})
    }),
  }
}
