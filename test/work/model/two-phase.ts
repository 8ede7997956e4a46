/**
 * Models a two-phase commit across three databases. Two of them prepare a *part* of the transaction. The
 * third holds the decision log, and its COMMIT is the decision. The coordinator can pause indefinitely, and
 * each recoverer can fail to reach a database.
 */
import type { Model, Move } from './explore.ts'

export interface TwoPhaseRules {
  /**
   * Applies if a recoverer's insert of "abort" conflicts with a decision that is deleted before the recoverer
   * can read it. If true, the recoverer repeats the insert. If false, it assumes that the decision was
   * "commit".
   */
  readonly retriesInsert: boolean
  /**
   * If true, a recoverer deletes its abort decision when it finds that all prepared parts have already ended.
   * The real protocol deletes abort decisions only by age.
   */
  readonly deletesAborts: boolean
}

type Part = 'open' | 'prepared' | 'committed' | 'rolled back'

interface Recoverer {
  at: 'idle' | 'reads decision' | 'inserts abort' | 'reads conflict' | 'ends parts'
  listed: number[]
  /**
   * The prepared transactions that the recoverer has found and must still commit or roll back. `missing`
   * counts the transactions that had already ended when the recoverer reached them.
   */
  open: number[]
  missing: number
  decision: 'commit' | 'abort' | null
  isFirst: boolean
}

interface World {
  decision: 'commit' | 'abort' | null
  parts: Part[]
  /** The changes in the database of the log, which commit together with the decision. */
  own: 'open' | 'committed' | 'rolled back'
  /**
   * In state `asks`, the commit decision got no reply. The coordinator inserts "abort" to learn the outcome.
   */
  coordinator: 'prepares' | 'decides' | 'asks' | 'commits' | 'rolls back' | 'gone'
  /** The databases that have confirmed their PREPARE. */
  confirmed: number[]
  result: 'committed' | 'aborted' | null
  /** True if a recoverer treated a missing decision as "commit". Used only in problem reports. */
  assumed: boolean
  recoverers: Recoverer[]
  faultsLeft: { crash: number; lost: number; unreachable: number }
}

/** Adds a move. `change` modifies the given state. */
type Add = (label: string, change: (w: World) => unknown, fault?: keyof World['faultsLeft']) => void

const goTo = (coordinator: World['coordinator']) => (w: World) => Object.assign(w, { coordinator })
const idle = (): Recoverer => ({
  at: 'idle',
  listed: [],
  open: [],
  missing: 0,
  decision: null,
  isFirst: false,
})

export function twoPhaseModel(rules: TwoPhaseRules, recoverers: number): Model<World> {
  function next(now: World): Move<World>[] {
    const moves: Move<World>[] = []
    const text = JSON.stringify(now)
    const add: Add = (label, change, fault) => {
      if (fault !== undefined && now.faultsLeft[fault] === 0) return
      const state = JSON.parse(text) as World
      if (fault !== undefined) state.faultsLeft[fault] -= 1
      change(state)
      moves.push({ label, state, isFault: fault !== undefined })
    }
    addCoordinatorMoves(now, add)
    for (const [i, recoverer] of now.recoverers.entries()) addRecovererMoves(now, recoverer, i, add)
    return moves
  }

  function addCoordinatorMoves(now: World, add: Add): void {
    const { coordinator: at, parts, confirmed, decision } = now
    if (at === 'gone') return
    add(
      'the coordinator crashes',
      (w) => {
        w.coordinator = 'gone'
        if (w.own === 'open') w.own = 'rolled back'
      },
      'crash',
    )
    if (at === 'prepares') {
      const i = parts.indexOf('open')
      if (i >= 0) {
        add(`part ${i} is prepared`, (w) => {
          w.parts[i] = 'prepared'
          w.confirmed.push(i)
        })
        add(`part ${i} is prepared, and the reply is lost`, (w) => w.parts.splice(i, 1, 'prepared'), 'lost')
      } else if (confirmed.length === parts.length) add('all parts are prepared', goTo('decides'))
      else add('the coordinator gives up', goTo('rolls back'))
    }
    // A recoverer may already have decided to abort, because recovery can start before the coordinator
    // decides.
    if (at === 'decides') {
      const decide = (w: World): void => {
        w.decision ??= 'commit'
        w.own = w.decision === 'commit' && decision === null ? 'committed' : 'rolled back'
      }
      add(`the coordinator decides: ${decision ?? 'commit'}`, (w) => {
        decide(w)
        w.coordinator = decision === null ? 'commits' : 'rolls back'
      })
      const ask = (w: World): void => {
        decide(w)
        w.coordinator = 'asks'
      }
      add('the coordinator decides, and the reply is lost', ask, 'lost')
    }
    if (at === 'asks')
      add('the coordinator reads the decision', (w) => {
        w.decision ??= 'abort'
        w.coordinator = w.decision === 'commit' ? 'commits' : 'rolls back'
      })
    if (at === 'commits' || at === 'rolls back') {
      const end: Part = at === 'commits' ? 'committed' : 'rolled back'
      const i = confirmed.find((part) => parts[part] === 'prepared')
      if (i !== undefined) add(`the coordinator: part ${i} is ${end}`, (w) => w.parts.splice(i, 1, end))
      else
        add(`the coordinator returns "${at === 'commits' ? 'committed' : 'aborted'}"`, (w) => {
          w.coordinator = 'gone'
          w.result = at === 'commits' ? 'committed' : 'aborted'
          if (at === 'commits')
            w.decision = null // all parts are committed, so the row is deleted
          else if (w.own === 'open') w.own = 'rolled back'
        })
    }
  }

  // biome-ignore lint/complexity/noExcessiveCognitiveComplexity: transition relation of the two-phase model (moves of a recoverer)
  function addRecovererMoves(now: World, recoverer: Recoverer, i: number, add: Add): void {
    const who = `recoverer ${i}`
    const it = (w: World): Recoverer => w.recoverers[i] as Recoverer
    const list = (w: World, unreachable: number): void => {
      const listed = [...w.parts.keys()].filter((n) => w.parts[n] === 'prepared' && n !== unreachable)
      w.recoverers[i] = listed.length > 0 ? { ...idle(), at: 'reads decision', listed } : idle()
    }
    if (recoverer.at === 'idle' && now.parts.includes('prepared')) {
      add(`${who} lists the prepared parts`, (w) => list(w, -1))
      for (const unreachable of [0, 1])
        add(
          `${who} lists the prepared parts, but cannot reach part ${unreachable}`,
          (w) => list(w, unreachable),
          'unreachable',
        )
    }
    const decided = (w: World, decision: 'commit' | 'abort', isFirst: boolean): void =>
      void Object.assign(it(w), { at: 'ends parts', decision, isFirst, open: [...it(w).listed] })
    if (recoverer.at === 'reads decision')
      add(`${who} reads ${now.decision ?? 'no decision'}`, (w) =>
        w.decision === null ? Object.assign(it(w), { at: 'inserts abort' }) : decided(w, w.decision, false),
      )
    if (recoverer.at === 'inserts abort')
      add(`${who} inserts abort${now.decision === null ? '' : ', but a row exists'}`, (w) => {
        if (w.decision !== null) it(w).at = 'reads conflict'
        else {
          w.decision = 'abort'
          decided(w, 'abort', true)
        }
      })
    if (recoverer.at === 'reads conflict')
      add(`${who} reads ${now.decision ?? 'no row'}`, (w) => {
        if (w.decision !== null) decided(w, w.decision, false)
        else if (rules.retriesInsert) it(w).at = 'inserts abort'
        else {
          w.assumed = true
          decided(w, 'commit', false)
        }
      })
    const [part] = recoverer.open
    if (recoverer.at === 'ends parts' && part !== undefined) {
      const end: Part = recoverer.decision === 'commit' ? 'committed' : 'rolled back'
      const isMissing = now.parts[part] !== 'prepared'
      add(`${who}: part ${part} ${isMissing ? 'does not exist any more' : `is ${end}`}`, (w) => {
        it(w).open.shift()
        if (isMissing) it(w).missing += 1
        else w.parts[part] = end
      })
    }
    if (recoverer.at === 'ends parts' && part === undefined)
      add(`${who} has finished`, (w) => {
        if (rules.deletesAborts && recoverer.isFirst && recoverer.missing === recoverer.listed.length)
          w.decision = null
        w.recoverers[i] = idle()
      })
  }

  function problem({ parts, own, result, assumed }: World): string | undefined {
    const ends = [...parts, own]
    const why = assumed ? ' (a missing decision was taken for "commit")' : ''
    if (ends.includes('committed') && ends.includes('rolled back'))
      return `one database is committed and another rolled back${why}`
    if (result === 'committed' && ends.includes('rolled back'))
      return 'the caller got "committed", but everything was rolled back'
    return undefined
  }

  return {
    initial: {
      decision: null,
      parts: ['open', 'open'],
      own: 'open',
      coordinator: 'prepares',
      confirmed: [],
      result: null,
      assumed: false,
      recoverers: Array.from({ length: recoverers }, idle),
      faultsLeft: { crash: 1, lost: 1, unreachable: 1 },
    },
    next,
    problem,
    problemAtEnd: ({ parts }) => (parts.includes('prepared') ? 'a part stays prepared' : undefined),
  }
}
