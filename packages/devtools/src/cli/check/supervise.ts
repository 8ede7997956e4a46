import { fork, spawnSync } from 'node:child_process'
import { readFileSync } from 'node:fs'
import { fileURLToPath } from 'node:url'
import { type CheckJob, type CheckJobResult, STANDARD_INPUT } from './job.ts'

type SupervisedResult = CheckJobResult | { readonly kind: 'stopped'; readonly reason: string }

interface CheckLimits {
  readonly timeoutMs: number | undefined
  readonly memoryMb: number
}

const MEMORY_POLL_MS = 50
/** The child process stops searching at 95% of the timeout, so that it can report before it is killed. */
const SOFT_TIMEOUT_FRACTION = 0.95

/**
 * Runs a job in a child process, and kills the child if it exceeds the time or memory limit. The limit
 * applies to resident memory, which includes allocations outside the JavaScript heap.
 */
export function runSupervisedCheck(job: CheckJob, limits: CheckLimits): Promise<SupervisedResult> {
  const { timeoutMs, memoryMb } = limits
  const file = fileURLToPath(new URL(`./child.js`, import.meta.url))
  const child = fork(
    file,
    [
      JSON.stringify(
        timeoutMs === undefined ? job : { ...job, timeoutMs: timeoutMs * SOFT_TIMEOUT_FRACTION },
      ),
    ],
    {
      execArgv: [`--max-old-space-size=${memoryMb}`],
      stdio: [job.path === STANDARD_INPUT ? 'inherit' : 'ignore', 'ignore', 'pipe', 'ipc'],
      serialization: 'advanced',
    },
  )
  return new Promise((resolve, reject) => {
    let result: SupervisedResult | undefined
    let stderrTail = ''
    const stop = (reason: string): void => {
      result ??= { kind: 'stopped', reason }
      child.kill('SIGKILL')
    }
    const timer =
      timeoutMs === undefined
        ? undefined
        : setTimeout(stop, timeoutMs, `the time limit of ${timeoutMs / 1000} s is up`)
    const outOfMemory = `the check needs more than the ${memoryMb} MB that --memory allows`
    const memoryPoll = setInterval(() => {
      if (residentMb(child.pid) > memoryMb) stop(outOfMemory)
    }, MEMORY_POLL_MS)
    child.stderr?.on('data', (data) => {
      stderrTail = (stderrTail + String(data)).slice(-4000)
    })
    child.on('message', (message) => {
      result ??= message as CheckJobResult
    })
    child.once('error', reject)
    child.once('close', (code, signal) => {
      clearTimeout(timer)
      clearInterval(memoryPoll)
      if (result !== undefined) resolve(result)
      else if (/heap out of memory|Allocation failed|Array buffer allocation failed/.test(stderrTail)) {
        resolve({ kind: 'stopped', reason: outOfMemory })
      } else if (signal === 'SIGKILL') {
        resolve({ kind: 'stopped', reason: 'the operating system killed the checker process' })
      } else {
        resolve({
          kind: 'failed',
          message: stderrTail || `the checker process exited with ${code ?? signal}`,
        })
      }
    })
  })
}

function residentMb(pid: number | undefined): number {
  if (pid === undefined) return 0
  try {
    const pages = Number(readFileSync(`/proc/${pid}/statm`, 'utf8').split(' ')[1])
    return (pages * 4096) / 2 ** 20
  } catch {
    if (process.platform === 'linux' || process.platform === 'win32') return 0
    const { stdout } = spawnSync('ps', ['-o', 'rss=', '-p', String(pid)], { encoding: 'utf8' })
    return Number(stdout) / 1024
  }
}
