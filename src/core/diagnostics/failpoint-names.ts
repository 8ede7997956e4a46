/** All built-in failpoints, each with the moment at which it is reached. */
export const failpointNames: readonly string[] = [
  // After the work, before COMMIT is sent; with `autocommit`, before the statement is sent. Not for reads.
  'store.commit.before',
  // After the reply to COMMIT, before the call returns; an error here becomes `COMMIT_UNKNOWN`. Not for reads.
  'store.commit.after',
  // Before PREPARE TRANSACTION is sent.
  'store.prepare.before',
  // After the transaction is prepared, before the call returns.
  'store.prepare.after',
  // After leases are acquired, before their work starts.
  'lease.keeper.acquired',
  // After the work under a lease has ended, before the lease is released.
  'lease.keeper.drained',
  // After the engine replies to a lock request, before the caller sees the result.
  'lock.asked',
  // Before the transaction's last statement inserts the messages; in a joined transaction, after the insert.
  'outbox.publish.flushed',
  // After a batch is read, before it is sent to the broker.
  'outbox.relay.read',
  // After the broker replies, before the batch is deleted from the outbox.
  'outbox.relay.published',
  // Before the deletion of a batch commits.
  'outbox.relay.deleting',
  // After a batch is deleted.
  'outbox.relay.deleted',
  // After failed messages are removed, before the same transaction parks them or stores them as dead letters.
  'outbox.relay.failures.removed',
  // After that transaction commits.
  'outbox.relay.failures.recorded',
  // After due messages are copied to the outbox, before the same transaction deletes their delayed rows.
  'outbox.relay.moving',
  // After that transaction commits.
  'outbox.relay.moved',
  // After the transaction begins, before the idempotency record is inserted.
  'inbox.handle.begun',
  // After the idempotency record is inserted, before the handler starts.
  'inbox.handle.recorded',
  // After the handler returns, before COMMIT is sent.
  'inbox.handle.worked',
  // After a retry is counted, before it starts.
  'inbox.consume.counted',
  // After the handler's transaction commits, before the message is acknowledged.
  'inbox.consume.committed',
  // After the message is acknowledged; the broker may not have received the acknowledgement yet.
  'inbox.consume.acked',
  // After a dead letter is stored, before the message is acknowledged.
  'inbox.consume.dead-lettered',
  // During the retry of a dead letter, before the handler starts.
  'inbox.retry.begun',
  // After that handler's transaction commits.
  'inbox.retry.committed',
  // Before each step of the queue that may move messages from the outbox.
  'queue.move.before',
  // SQLite only. After messages are copied to the queue, before the same transaction deletes them from the outbox.
  'queue.move.copied',
  // After a move commits, before consumers receive its messages.
  'queue.move.after',
  // In the transaction that handles or parks a message, before the claim. On PostgreSQL, the claim is sent
  // together with COMMIT.
  'queue.claim.before',
  // SQLite only. After the claim has deleted the pending row, before the handler starts.
  'queue.claim.deleted',
  // After messages are inserted, before the same transaction adds them to each consumer group's pending rows.
  'store-queue.append.inserted',
  // After old messages are deleted, before the same transaction advances the topic's first offset.
  'store-queue.sweep.deleted',
  // After a group's new NATS consumer is created, while the old consumer still exists.
  'nats.subscribe.created',
  // After due work items are picked, before the same transaction claims them.
  'work.picked',
  // After work items are claimed, before they run.
  'work.claimed',
  // After signals and cancellations for work items in memory are read, before they are marked as read.
  'work.events',
  // After a runner acquires its lease, before it releases the work items of dead runners.
  'work.takeover',
  // Before a step runs.
  'work.step.before',
  // After a step has run, before its result is recorded.
  'work.step.after',
  // After a step's result is passed to the journal; the result may not be committed yet.
  'work.step.recorded',
  // Before a batch of journal entries commits.
  'work.journal.before',
  // After that batch commits, before its work items continue.
  'work.journal.after',
  // After a work item decides to compensate, before the first compensation runs.
  'work.turn',
  // After a step is compensated.
  'work.compensated',
  // After the call's transaction begins, before its barrier rows are inserted.
  'participant.begun',
  // After the barrier rows are inserted, before the work starts.
  'participant.recorded',
  // After the work has ended, before its result is stored.
  'participant.worked',
  // After a refusal has rolled back the transaction, before the refusal is stored.
  'participant.refused',
  // After a transaction has begun in each participant.
  'two-phase.begun',
  // After the work has ended.
  'two-phase.worked',
  // Before a participant prepares.
  'two-phase.preparing',
  // After all participants have prepared, before the decision.
  'two-phase.prepared',
  // Before the decision is written.
  'two-phase.deciding',
  // After the decision commits, before it is sent to any participant.
  'two-phase.decided',
  // Before a participant commits.
  'two-phase.committing',
  // After a participant commits, before the decision log is updated.
  'two-phase.committed',
  // During an abort, before the prepared participants are rolled back.
  'two-phase.giving-up',
  // After recovery has listed the decisions and the prepared transactions.
  'two-phase.recover.listed',
  // After recovery has stored a decision for an undecided transaction.
  'two-phase.recover.decided',
  // Before recovery commits or rolls back a prepared transaction.
  'two-phase.recover.ending',
  // Before the counter in a state file is increased.
  'id.file.reserving',
  // After the counter is increased, before an id from the new block is returned.
  'id.file.reserved',
  // After the file's owner is found to be dead, before this process takes over the file.
  'id.owner.found-dead',
  // After an import has checked and locked its target, before it seals the file.
  'store.import.checked',
  // After the file is sealed, before a row is copied.
  'store.import.sealed',
  // After each page of copied rows.
  'store.import.copying',
  // After all rows are copied, before the commit.
  'store.import.copied',
  // After the commit, before the command reports it.
  'store.import.committed',
]
