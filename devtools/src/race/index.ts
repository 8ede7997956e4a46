export { assertSerializable, raceMatchers } from './assert-serializable.ts'
export { explore } from './explore.ts'
export type { Difference, FieldChange, OutcomeChange } from './oracle/difference.ts'
export type { Harm } from './oracle/harm.ts'
export type { RunOutcome, SnapshotRow } from './oracle/outcome.ts'
export { defineRace, type Race, type RaceDatabase, type RaceDefinition, type RaceOptions } from './race.ts'
export type { RaceAnomaly } from './report/anomaly.ts'
export type { Advice, RemedyName, RemedyResult } from './report/remedy-result.ts'
export type {
  PriorityBound,
  RaceFinding,
  RaceReport,
  RefusedTask,
  ReportedStep,
  TaskActivity,
} from './report/report.ts'
export { type RaceHtmlOptions, raceHtml } from './report/report-html.ts'
export { type RenderOptions, renderReport } from './report/report-terminal.ts'
export type { SourceLocation } from './report/source-location.ts'
export type { WaitEdge } from './scheduler/run-record.ts'
export type { Frame, Step, StepKind } from './scheduler/task.ts'
export { yieldPoint } from './scheduler/yield-point.ts'
export { decodeSchedule, encodeSchedule } from './search/schedule-encoding.ts'
