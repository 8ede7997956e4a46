/**
 * The child process that checks a history while its parent enforces the time and memory limits. It receives
 * the job as a JSON argument and sends the result to the parent.
 */

import type { CheckJob } from './job.ts'
import { runJob } from './run-job.ts'

const parent = process.ppid
const result = await runJob(JSON.parse(process.argv[2] as string) as CheckJob, () => process.ppid !== parent)
process.send?.(result, () => process.disconnect())
