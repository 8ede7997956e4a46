/** The interface behind which the benchmark puts each job queue. */
export interface Input {
  readonly n: number
}

export interface Setup {
  readonly system: string
  readonly url: string
  readonly redisUrl: string | undefined
  /** The number of jobs that a worker runs at a time, of all kinds together. */
  readonly slots: number
  /** The size of the one pool that the queue and its jobs share. */
  readonly connections: number
  readonly kinds: number
  /** The number of keys, for the systems that keep the jobs of a key apart. Default 200. */
  readonly keys?: number | undefined
  /** If true, each job inserts a row into the table `effect`. */
  readonly writes: boolean
}

export interface Queue {
  add(input: Input): Promise<unknown>
  addMany(inputs: readonly Input[]): Promise<unknown>
  startWorker(): Promise<unknown>
  close(): Promise<unknown>
}

export type Work = (input: Input) => Promise<void>

export type Open = (setup: Setup, work: Work) => Promise<Queue>

/** The prepared statement with which every system's jobs write their row. */
export const effectOf = ({ n }: Input) => ({
  name: 'write',
  text: 'insert into effect values ($1)',
  values: [n],
})

export const kindOf = ({ n }: Input, kinds: number): string => `job${n % kinds}`

export const namesOf = (kinds: number): string[] =>
  Array.from({ length: kinds }, (_, n) => kindOf({ n }, kinds))
