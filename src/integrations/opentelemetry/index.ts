export {
  type Instrumentation,
  type InstrumentOptions,
  instrument,
  type OpenTelemetryApiLike,
} from './instrument.ts'
