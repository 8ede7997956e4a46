/**
 * Holdfast over Thrift: binary protocol, buffered or framed transport. docs/your-stack/serve.md has the rules and limits.
 *
 * JSON travels as text. Close a connection after a time-out, because the late reply may still arrive on it.
 */
namespace * holdfast

// docs/failures/errors.md lists the values of `code`. A failed call may have taken effect only after `Unavailable` or `Failed`.

/** The token is missing or wrong. */
exception Unauthorized { 1: required string code, 2: required string message }
/** The request is malformed or exceeds a limit. Do not retry. */
exception Invalid { 1: required string code, 2: required string message }
/** A temporary failure. Retry later. A service that lacks the code for a call sends HANDLER_MISSING. `outcome` is "not-applied" or "unknown". */
exception Unavailable { 1: required string code, 2: required string message, 3: required string outcome, 4: optional i32 retryAfterMs }
/** An unexpected error with an unknown outcome. The server's log has the cause. */
exception Failed { 1: required string code, 2: required string message }
/** WORK_NOT_FOUND */
exception NotFound { 1: required string code, 2: required string message }
/** WORK_ID_TAKEN, LOCK_NOT_ACQUIRED, LOCK_QUEUE_FULL, LOCK_LOST, STEP_COMPENSATED, STEP_CONFIRMED or STEP_NOT_TRIED */
exception Conflict { 1: required string code, 2: required string message }
/** The step is refused for a business reason, so the saga compensates. `reason` is a machine-readable word. */
exception Refused { 1: required string reason, 2: optional string message, 3: optional string detailsJson }
/** A newer attempt of the saga has reached the participant. */
exception Stale { 1: optional i64 currentEpoch }

struct StepCall {
  /** Selects the code that runs: the path of the URL that the saga calls, without the first slash. */
  1: required string action
  2: required string saga
  3: required string step
  /** "do", "compensate", "try", "confirm" or "cancel" */
  4: required string phase
  5: required i64 epoch
  6: required string inputJson
  /** In a compensation: the saga knows that the step succeeded. Without a record of it, throw STEP_NOT_TRIED. */
  7: optional bool applied
  /** The headers of the saga's trace, such as {"traceparent": ...}. Not set without tracing. */
  8: optional string traceJson
}

struct StepAnswer {
  1: required string resultJson
  /** True if the step's code did not run, for example because the call was a duplicate. */
  2: required bool repeated
}

struct Event {
  1: required string id
  2: required string topic
  /** {"type": ..., "data": ...} */
  3: required string payloadJson
  /** An object of strings. */
  4: required string headersJson
  5: optional string key
}

/** Your application implements this service. Sagas call it to run their steps, and `holdfast serve` to deliver events. */
service Participant {
  StepAnswer holdfastStep(1: StepCall call, 2: string token) throws (1: Unauthorized unauthorized, 2: Invalid invalid,
    3: Unavailable unavailable, 4: Failed failed, 6: Conflict conflict, 7: Refused refused, 8: Stale stale)
  /** Return true, also for a duplicate: any other answer repeats the event. `Invalid` with the code MESSAGE_INVALID makes it a dead letter. */
  bool holdfastEvent(1: Event event, 2: string token) throws (1: Unauthorized unauthorized, 2: Invalid invalid,
    3: Unavailable unavailable, 4: Failed failed)
}

/** A job or a saga. */
struct Work {
  1: required string id
  2: required string name
  /**
   * "scheduled", "queued", "running", "retrying", "waiting" or "compensating" while it continues by itself.
   * Then "stuck", "completed", "failed" or "cancelled".
   */
  3: required string state
  /** Set if the work has completed. */
  4: optional string outputJson
  /** The first line of the error with which the work has failed, was cancelled or is stuck, or that names a missing step for which it waits. */
  5: optional string message
  /** The name of the step that has failed a saga. */
  6: optional string step
  /** Set if that step was refused. */
  7: optional string reason
  8: optional string detailsJson
  /** The latest value that the work has reported, if any. */
  9: optional string progressJson
}

struct IdParts { 1: required i32 instance, 2: required i64 sequence }

/** A held lock. Pass it unchanged to `renewLock` and `releaseLock`, on any connection. */
struct Lock {
  1: required string name
  /** The fencing token. */
  2: required i64 token
  /** Proves that the lock is yours. Do not log it. */
  3: required string secret
  /** Unique for each acquisition. Pass it to a fence check together with the token. */
  4: required string holder
  5: required i32 ttlMs
  /** How long the lock is valid, counted from the moment at which you sent the request. */
  6: required i32 validMs
  /** The kind of lock engine, and its namespace. Only the tokens of the same engine and scope are comparable. */
  7: optional string engine
  8: optional string scope
  /** True if a recreated engine counts its tokens from the start again. */
  9: optional bool mayRestartTokens
}

/** `holdfast serve` implements this service. To omit an optional argument, you can also pass 0 or an empty string. */
service Holdfast {
  /** If the server requires a token, call this method first on each connection. */
  void authenticate(1: string token) throws (1: Unauthorized unauthorized, 2: Invalid invalid)
  /** Returns whether the server can use its store and its lock engine. Needs no token. */
  bool health()

  /**
   * Starts a job or a saga. Repeating the call with the same `id` does not start a second one. `holdfast serve` offers the saga
   * "transaction", whose input is {"steps": [{"service", "action", "input", "kind": "compensated", "final" or "tcc"}], "publishTo"}.
   * In place of "input", a step can have the text "inputJson", which reaches the service unchanged.
   * It can also have "retry": {"maxAttempts", "initialDelayMs", "maxDelayMs"}.
   * Returns the id of the work. Omit `id` if and only if the work has `debounce`.
   * `traceJson` is optional, and has the same form as in `StepCall`.
   */
  string startWork(1: string name, 2: string id, 3: string inputJson, 4: i64 totalTimeoutMs, 5: string traceJson)
    throws (1: Unauthorized unauthorized, 2: Invalid invalid, 3: Unavailable unavailable, 4: Failed failed, 6: Conflict conflict)
  /** Returns the state of a job or a saga. First waits up to `waitTimeoutMs` for it to end or become stuck. */
  Work readWork(1: string id, 2: i32 waitTimeoutMs) throws (1: Unauthorized unauthorized, 2: Invalid invalid,
    3: Unavailable unavailable, 4: Failed failed, 5: NotFound notFound)
  /** Sends a signal to a saga, at most once per `signalId`. Returns false if the saga can no longer receive it. */
  bool signalSaga(1: string id, 2: string name, 3: string signalId, 4: string payloadJson) throws (1: Unauthorized unauthorized,
    2: Invalid invalid, 3: Unavailable unavailable, 4: Failed failed, 5: NotFound notFound)
  /** Cancels a job, or asks a saga to stop and compensate. Returns false if it is too late. */
  bool cancelWork(1: string id) throws (1: Unauthorized unauthorized, 2: Invalid invalid,
    3: Unavailable unavailable, 4: Failed failed, 5: NotFound notFound)

  /** Acquires an exclusive lock, which expires after `ttlMs` unless you renew it. `owner` is a label for operators. */
  Lock acquireLock(1: string name, 2: i32 ttlMs, 3: i32 waitTimeoutMs, 4: string owner) throws (1: Unauthorized unauthorized,
    2: Invalid invalid, 3: Unavailable unavailable, 4: Failed failed, 6: Conflict conflict)
  /** Returns the new `validMs`. */
  i32 renewLock(1: Lock held) throws (1: Unauthorized unauthorized, 2: Invalid invalid,
    3: Unavailable unavailable, 4: Failed failed, 6: Conflict conflict)
  /** Returns false if the lock was no longer held. */
  bool releaseLock(1: Lock held) throws (1: Unauthorized unauthorized, 2: Invalid invalid,
    3: Unavailable unavailable, 4: Failed failed)

  /** Ids are unsigned 64-bit integers. Thrift's i64 is signed, so add 2^64 to a negative value. */
  list<i64> nextIds(1: i32 count) throws (1: Unauthorized unauthorized, 2: Invalid invalid,
    3: Unavailable unavailable, 4: Failed failed)
  IdParts decodeId(1: i64 id) throws (1: Unauthorized unauthorized, 2: Invalid invalid,
    3: Unavailable unavailable, 4: Failed failed)
}
