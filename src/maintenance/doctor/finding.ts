/** The result of one check of `holdfast doctor`. */
export interface DoctorFinding {
  /** A stable name for scripts, such as `durability`. */
  readonly check: string
  /**
   * `problem`: Holdfast does not work, or cannot keep its guarantees.
   * `warning`: Holdfast works now, but may fail later.
   */
  readonly level: 'ok' | 'note' | 'warning' | 'problem'
  /** The observed state or setting. */
  readonly found: string
  /** The consequence and the remedy. Absent if the level is `ok`. */
  readonly advice?: string
}

export function ok(check: string, found: string): DoctorFinding {
  return { check, level: 'ok', found }
}

export function note(check: string, found: string, advice: string): DoctorFinding {
  return { check, level: 'note', found, advice }
}

export function warning(check: string, found: string, advice: string): DoctorFinding {
  return { check, level: 'warning', found, advice }
}

export function problem(check: string, found: string, advice: string): DoctorFinding {
  return { check, level: 'problem', found, advice }
}
