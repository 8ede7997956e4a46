/** fast-check with the seed of this run. By itself, it would draw a new seed for each test. */
import * as fc from 'fast-check'
import { SEED } from './cases.ts'

fc.configureGlobal({ seed: SEED })

export { fc }
