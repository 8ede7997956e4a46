PRAGMA foreign_keys=OFF;
BEGIN TRANSACTION;
CREATE TABLE IF NOT EXISTS "holdfast_schema" (id integer primary key,
    version integer not null, readable_from integer not null,
    store_id text not null default (lower(hex(randomblob(16)))));
INSERT INTO holdfast_schema VALUES(1,1,1,'7ac7ba0c29e64803c920442eb339c1fd');
CREATE TABLE IF NOT EXISTS "holdfast_lease" (
  scope text not null,
  name text not null,
  owner text not null,
  epoch integer not null,
  until_ms integer not null,
  ttl_ms integer not null default 10000,
  heartbeat text,
  primary key (scope, name)
) without rowid;
INSERT INTO holdfast_lease VALUES('drained','inbox/billing/orders','drain',1,1798688598758,600000,NULL);
INSERT INTO holdfast_lease VALUES('drained','inbox/kitchen/tickets','drain',1,1798688598758,600000,NULL);
INSERT INTO holdfast_lease VALUES('drained','inbox/mail/orders','drain',1,1798688598342,600000,NULL);
INSERT INTO holdfast_lease VALUES('drained','inbox/sagas/replies','drain',1,1798688598758,600000,NULL);
INSERT INTO holdfast_lease VALUES('drained','outbox/default','drain',1,1798688598342,600000,NULL);
INSERT INTO holdfast_lease VALUES('drained','schedule/report','drain',1,1798688598758,600000,NULL);
INSERT INTO holdfast_lease VALUES('drained','work/checkout','drain',1,1798688598758,600000,NULL);
INSERT INTO holdfast_lease VALUES('drained','work/child','drain',1,1798688598758,600000,NULL);
INSERT INTO holdfast_lease VALUES('drained','work/index','drain',1,1798688598758,600000,NULL);
INSERT INTO holdfast_lease VALUES('drained','work/report','drain',1,1798688598758,600000,NULL);
INSERT INTO holdfast_lease VALUES('inbox/billing/orders','0','host:19133:24:bcf18829-3cbb',2,1798688608854,10000,NULL);
INSERT INTO holdfast_lease VALUES('inbox/billing/orders','1','host:19133:24:bcf18829-3cbb',2,1798688608854,10000,NULL);
INSERT INTO holdfast_lease VALUES('inbox/billing/orders','2','host:19133:24:bcf18829-3cbb',2,1798688608854,10000,NULL);
INSERT INTO holdfast_lease VALUES('inbox/billing/orders','3','host:19133:24:bcf18829-3cbb',2,1798688608854,10000,NULL);
INSERT INTO holdfast_lease VALUES('inbox/billing/orders','4','host:19133:24:bcf18829-3cbb',2,1798688608854,10000,NULL);
INSERT INTO holdfast_lease VALUES('inbox/billing/orders','5','host:19133:24:bcf18829-3cbb',2,1798688608854,10000,NULL);
INSERT INTO holdfast_lease VALUES('inbox/billing/orders','6','host:19133:24:bcf18829-3cbb',2,1798688608854,10000,NULL);
INSERT INTO holdfast_lease VALUES('inbox/billing/orders','7','host:19133:24:bcf18829-3cbb',2,1798688608854,10000,NULL);
INSERT INTO holdfast_lease VALUES('inbox/billing/orders/members','host:19133:24:bcf18829-3cbb','host:19133:24:bcf18829-3cbb',1,1798688608848,10000,NULL);
INSERT INTO holdfast_lease VALUES('inbox/kitchen/tickets','0','host:19133:25:bcf18829-3cbb',2,1798688608856,10000,NULL);
INSERT INTO holdfast_lease VALUES('inbox/kitchen/tickets','1','host:19133:25:bcf18829-3cbb',2,1798688608856,10000,NULL);
INSERT INTO holdfast_lease VALUES('inbox/kitchen/tickets','2','host:19133:25:bcf18829-3cbb',2,1798688608856,10000,NULL);
INSERT INTO holdfast_lease VALUES('inbox/kitchen/tickets','3','host:19133:25:bcf18829-3cbb',2,1798688608856,10000,NULL);
INSERT INTO holdfast_lease VALUES('inbox/kitchen/tickets','4','host:19133:25:bcf18829-3cbb',2,1798688608856,10000,NULL);
INSERT INTO holdfast_lease VALUES('inbox/kitchen/tickets','5','host:19133:25:bcf18829-3cbb',2,1798688608856,10000,NULL);
INSERT INTO holdfast_lease VALUES('inbox/kitchen/tickets','6','host:19133:25:bcf18829-3cbb',2,1798688608856,10000,NULL);
INSERT INTO holdfast_lease VALUES('inbox/kitchen/tickets','7','host:19133:25:bcf18829-3cbb',2,1798688608856,10000,NULL);
INSERT INTO holdfast_lease VALUES('inbox/kitchen/tickets/members','host:19133:25:bcf18829-3cbb','host:19133:25:bcf18829-3cbb',1,1798688608851,10000,NULL);
INSERT INTO holdfast_lease VALUES('inbox/mail/orders','0','host:19133:15:bcf18829-3cbb',1,0,10000,NULL);
INSERT INTO holdfast_lease VALUES('inbox/mail/orders','1','host:19133:15:bcf18829-3cbb',1,0,10000,NULL);
INSERT INTO holdfast_lease VALUES('inbox/mail/orders','2','host:19133:15:bcf18829-3cbb',1,0,10000,NULL);
INSERT INTO holdfast_lease VALUES('inbox/mail/orders','3','host:19133:15:bcf18829-3cbb',1,0,10000,NULL);
INSERT INTO holdfast_lease VALUES('inbox/mail/orders','4','host:19133:15:bcf18829-3cbb',1,0,10000,NULL);
INSERT INTO holdfast_lease VALUES('inbox/mail/orders','5','host:19133:15:bcf18829-3cbb',1,0,10000,NULL);
INSERT INTO holdfast_lease VALUES('inbox/mail/orders','6','host:19133:15:bcf18829-3cbb',1,0,10000,NULL);
INSERT INTO holdfast_lease VALUES('inbox/mail/orders','7','host:19133:15:bcf18829-3cbb',1,0,10000,NULL);
INSERT INTO holdfast_lease VALUES('inbox/sagas/replies','0','host:19133:26:bcf18829-3cbb',2,1798688608859,10000,NULL);
INSERT INTO holdfast_lease VALUES('inbox/sagas/replies','1','host:19133:26:bcf18829-3cbb',2,1798688608859,10000,NULL);
INSERT INTO holdfast_lease VALUES('inbox/sagas/replies','2','host:19133:26:bcf18829-3cbb',2,1798688608859,10000,NULL);
INSERT INTO holdfast_lease VALUES('inbox/sagas/replies','3','host:19133:26:bcf18829-3cbb',2,1798688608859,10000,NULL);
INSERT INTO holdfast_lease VALUES('inbox/sagas/replies','4','host:19133:26:bcf18829-3cbb',2,1798688608859,10000,NULL);
INSERT INTO holdfast_lease VALUES('inbox/sagas/replies','5','host:19133:26:bcf18829-3cbb',2,1798688608859,10000,NULL);
INSERT INTO holdfast_lease VALUES('inbox/sagas/replies','6','host:19133:26:bcf18829-3cbb',2,1798688608859,10000,NULL);
INSERT INTO holdfast_lease VALUES('inbox/sagas/replies','7','host:19133:26:bcf18829-3cbb',2,1798688608859,10000,NULL);
INSERT INTO holdfast_lease VALUES('inbox/sagas/replies/members','host:19133:26:bcf18829-3cbb','host:19133:26:bcf18829-3cbb',1,1798688608853,10000,NULL);
INSERT INTO holdfast_lease VALUES('outbox/default/members','host:19133:23:bcf18829-3cbb','host:19133:23:bcf18829-3cbb',1,1798688608845,10000,'1c6fc9e7-5c42-4d6c-be44-70a573a046a9');
INSERT INTO holdfast_lease VALUES('work-runners/members','host:19133:22:bcf18829-3cbb','host:19133:22:bcf18829-3cbb',1,1798688608842,10000,'1c6fc9e7-5c42-4d6c-be44-70a573a046a9');
CREATE TABLE IF NOT EXISTS "holdfast_heartbeat" (
  id text not null,
  beat integer not null,
  until_ms integer not null,
  ttl_ms integer not null,
  primary key (id, beat)
);
INSERT INTO holdfast_heartbeat VALUES('5d955f11-13a7-4051-866a-052c21cb17bb',1,1798688608283,10000);
INSERT INTO holdfast_heartbeat VALUES('127eaa13-0a64-4bec-a153-5658c4e3b114',4,1798688608445,10000);
INSERT INTO holdfast_heartbeat VALUES('1c6fc9e7-5c42-4d6c-be44-70a573a046a9',4,1798688608845,10000);
CREATE TABLE IF NOT EXISTS "holdfast_idempotency_record" (
  scope text not null,
  id text not null,
  phase text not null,
  epoch integer not null,
  result text,
  recorded_at_ms integer not null,
  retention_ms integer not null default 604800000,
  primary key (scope, id, phase)
) without rowid;
INSERT INTO holdfast_idempotency_record VALUES('inbox/billing','dead','orders',1,NULL,1798688598625,315360000000);
INSERT INTO holdfast_idempotency_record VALUES('inbox/billing','handled','orders',1,NULL,1798688598564,315360000000);
INSERT INTO holdfast_idempotency_record VALUES('inbox/kitchen','asking~2f03g9qnc7/cook:do','tickets',1,NULL,1798688598735,604800000);
INSERT INTO holdfast_idempotency_record VALUES('inbox/kitchen','cancelled~q9jn4t84f/cook:do','tickets',1,NULL,1798688598737,604800000);
INSERT INTO holdfast_idempotency_record VALUES('once','k','ada',0,'dCNOmK_nSY-12vHzasLXiswzlGT5UHA7jAGYkvmCuQs {"at":{"$holdfast":"Date","value":"1970-01-01T00:00:00.000Z"},"cents":{"$holdfast":"bigint","value":"1152921504606846976"},"tags":{"$holdfast":"Set","value":["é"]},"bytes":{"$holdfast":"Uint8Array","value":"AP8="}}',1798688598357,315360000000);
INSERT INTO holdfast_idempotency_record VALUES('participant/messages','asking~2f03g9qnc7','',0,NULL,1798688598736,315360000000);
INSERT INTO holdfast_idempotency_record VALUES('participant/messages','asking~2f03g9qnc7','cook/do',0,NULL,1798688598736,315360000000);
INSERT INTO holdfast_idempotency_record VALUES('participant/messages','cancelled~q9jn4t84f','',0,NULL,1798688598738,315360000000);
INSERT INTO holdfast_idempotency_record VALUES('participant/messages','cancelled~q9jn4t84f','cook/do',0,NULL,1798688598738,315360000000);
CREATE TABLE IF NOT EXISTS "holdfast_fence" (
  resource text primary key,
  token integer not null,
  holder text not null
) without rowid;
INSERT INTO holdfast_fence VALUES('import',1798688598813000,'host:19133:21:bcf18829-3cbb/1');
CREATE TABLE IF NOT EXISTS "holdfast_outbox" (
  sequence integer primary key autoincrement,
  name text not null,
  partition_no integer not null,
  has_random_id integer not null default 0,
  published_at_ms integer not null default (cast((julianday('now') - 2440587.5) * 86400000.0 as integer)),
  ready_at_ms integer,
  message_id text not null,
  topic text not null,
  message_key text,
  payload text not null,
  headers text
);
INSERT INTO holdfast_outbox VALUES(7,'replica',6,0,1798688598958,NULL,'6e146939-b985-4bbd-bb5b-28e3090661bc','replica.default','EtB9RYRIHuKtWhbV','{"v":1,"kind":"change","from":"berlin","at":"01a2ca31eb9f-0000-berlin","collection":"cart","key":"ada","state":{"context":[["berlin~-jzN_ykZ",1798688598943001]],"alive":[["berlin~-jzN_ykZ",1798688598943001,{"at":"01a2ca31eb9f-0000-berlin","value":"soup"}]]}}',NULL);
INSERT INTO holdfast_outbox VALUES(8,'default',9,1,1798688598959,NULL,'73ef0ac7-e013-497b-8cfe-be95f8724ec6','orders','parked','{"type":"placed","data":{"key":"parked","name":"unsent"}}','{"holdfast-retention":"315360000000,"}');
CREATE TABLE IF NOT EXISTS "holdfast_outbox_later" (
  id integer primary key autoincrement,
  name text not null,
  partition_no integer not null,
  due_at_ms integer not null,
  published_at_ms integer not null default (cast((julianday('now') - 2440587.5) * 86400000.0 as integer)),
  message_id text not null,
  topic text not null,
  message_key text,
  payload text not null,
  headers text
);
INSERT INTO holdfast_outbox_later VALUES(1,'default',13,1798774998363,1798688598363,'delayed','orders','delayed','{"type":"placed","data":{"key":"delayed","name":"delayed"}}','{"holdfast-retention":"315360000000,"}');
CREATE TABLE IF NOT EXISTS "holdfast_outbox_parked" (
  name text not null,
  partition_no integer not null,
  sequence integer not null,
  key_queue text not null,
  attempts integer not null,
  published_at_ms integer not null,
  message_id text not null,
  topic text not null,
  message_key text,
  payload text not null,
  headers text,
  error text,
  primary key (partition_no, sequence)
);
CREATE TABLE IF NOT EXISTS "holdfast_outbox_key_queue" (
  key_queue text not null,
  name text not null,
  partition_no integer not null,
  due_at_ms integer not null,
  primary key (key_queue, name)
);
CREATE TABLE IF NOT EXISTS "holdfast_dead_letter" (
  id text primary key,
  source text not null,
  partition_no integer,
  attempts integer not null,
  retry_requested integer not null default 0,
  requested_at_ms integer,
  is_overtaken integer not null default 0,
  failed_at_ms integer not null default (cast((julianday('now') - 2440587.5) * 86400000.0 as integer)),
  published_at_ms integer,
  message_id text not null,
  topic text not null,
  message_key text,
  payload text not null,
  headers text,
  reason text not null,
  cause text not null default '',
  error text
);
INSERT INTO holdfast_dead_letter VALUES('3100fae3-ca49-41ad-ba23-e2631e9aeb53','inbox/billing',7,1,0,NULL,0,1798688598626,1798688598361,'dead','orders','dead','{"type":"placed","data":{"key":"dead","name":"dead"}}','{"holdfast-retention":"315360000000,"}','no such customer','924c9702de','{"group":"924c9702de","headline":"no such customer","name":"HoldfastError","message":"no such customer","code":"MESSAGE_INVALID","outcome":"not-applied"}');
CREATE TABLE IF NOT EXISTS "holdfast_inbox_attempt" (
  scope text not null,
  id text not null,
  phase text not null,
  attempts integer not null,
  started_at_ms integer not null,
  primary key (scope, id, phase)
) without rowid;
CREATE TABLE IF NOT EXISTS "holdfast_inbox_session" (
  scope text not null,
  partition_no integer not null,
  owner text not null,
  primary key (scope, partition_no)
);
INSERT INTO holdfast_inbox_session VALUES('inbox/billing/orders',0,'host:19133:24:bcf18829-3cbb');
INSERT INTO holdfast_inbox_session VALUES('inbox/billing/orders',1,'host:19133:24:bcf18829-3cbb');
INSERT INTO holdfast_inbox_session VALUES('inbox/billing/orders',2,'host:19133:24:bcf18829-3cbb');
INSERT INTO holdfast_inbox_session VALUES('inbox/billing/orders',3,'host:19133:24:bcf18829-3cbb');
INSERT INTO holdfast_inbox_session VALUES('inbox/billing/orders',4,'host:19133:24:bcf18829-3cbb');
INSERT INTO holdfast_inbox_session VALUES('inbox/billing/orders',5,'host:19133:24:bcf18829-3cbb');
INSERT INTO holdfast_inbox_session VALUES('inbox/billing/orders',6,'host:19133:24:bcf18829-3cbb');
INSERT INTO holdfast_inbox_session VALUES('inbox/billing/orders',7,'host:19133:24:bcf18829-3cbb');
INSERT INTO holdfast_inbox_session VALUES('inbox/kitchen/tickets',0,'host:19133:25:bcf18829-3cbb');
INSERT INTO holdfast_inbox_session VALUES('inbox/kitchen/tickets',1,'host:19133:25:bcf18829-3cbb');
INSERT INTO holdfast_inbox_session VALUES('inbox/kitchen/tickets',2,'host:19133:25:bcf18829-3cbb');
INSERT INTO holdfast_inbox_session VALUES('inbox/kitchen/tickets',3,'host:19133:25:bcf18829-3cbb');
INSERT INTO holdfast_inbox_session VALUES('inbox/kitchen/tickets',4,'host:19133:25:bcf18829-3cbb');
INSERT INTO holdfast_inbox_session VALUES('inbox/kitchen/tickets',5,'host:19133:25:bcf18829-3cbb');
INSERT INTO holdfast_inbox_session VALUES('inbox/kitchen/tickets',6,'host:19133:25:bcf18829-3cbb');
INSERT INTO holdfast_inbox_session VALUES('inbox/kitchen/tickets',7,'host:19133:25:bcf18829-3cbb');
INSERT INTO holdfast_inbox_session VALUES('inbox/sagas/replies',0,'host:19133:26:bcf18829-3cbb');
INSERT INTO holdfast_inbox_session VALUES('inbox/sagas/replies',1,'host:19133:26:bcf18829-3cbb');
INSERT INTO holdfast_inbox_session VALUES('inbox/sagas/replies',2,'host:19133:26:bcf18829-3cbb');
INSERT INTO holdfast_inbox_session VALUES('inbox/sagas/replies',3,'host:19133:26:bcf18829-3cbb');
INSERT INTO holdfast_inbox_session VALUES('inbox/sagas/replies',4,'host:19133:26:bcf18829-3cbb');
INSERT INTO holdfast_inbox_session VALUES('inbox/sagas/replies',5,'host:19133:26:bcf18829-3cbb');
INSERT INTO holdfast_inbox_session VALUES('inbox/sagas/replies',6,'host:19133:26:bcf18829-3cbb');
INSERT INTO holdfast_inbox_session VALUES('inbox/sagas/replies',7,'host:19133:26:bcf18829-3cbb');
CREATE TABLE IF NOT EXISTS "holdfast_inbox_parked" (
  scope text not null,
  topic text not null,
  partition_no integer not null,
  key_queue text not null,
  sequence integer not null,
  attempt integer not null,
  parked_at_ms integer not null,
  due_at_ms integer not null,
  published_at_ms text not null,
  message_id text not null,
  message_key text,
  headers text not null,
  payload text not null,
  error text,
  request text,
  primary key (message_id, scope, topic)
);
INSERT INTO holdfast_inbox_parked VALUES('inbox/billing','orders',1,'key parked',1798688598486001,2,1798688598476,1798737811330,'1798688598361','parked','parked','{"holdfast-retention":"315360000000,"}','{"type":"placed","data":{"key":"parked","name":"parked"}}','{"group":"ad87ef1434","headline":"the service fails","name":"Error","message":"the service fails"}',NULL);
INSERT INTO holdfast_inbox_parked VALUES('inbox/billing','orders',1,'key parked',1798688598486002,1,1798688598476,1798688598566,'1798688598362','behind','parked','{"holdfast-retention":"315360000000,"}','{"type":"placed","data":{"key":"parked","name":"behind"}}',NULL,NULL);
CREATE TABLE IF NOT EXISTS "holdfast_queue_head" (
  id integer primary key,
  next_offset integer not null default 0,
  broker text
) without rowid;
INSERT INTO holdfast_queue_head VALUES(1,6,NULL);
CREATE TABLE IF NOT EXISTS "holdfast_queue_topic" (
  topic text primary key,
  removed integer not null,
  first_offset integer not null default 0
);
INSERT INTO holdfast_queue_topic VALUES('orders',0,0);
INSERT INTO holdfast_queue_topic VALUES('tickets',0,0);
INSERT INTO holdfast_queue_topic VALUES('replies',0,0);
CREATE TABLE IF NOT EXISTS "holdfast_queue_group" (
  id integer primary key,
  topic text not null,
  group_name text not null,
  partitions integer not null,
  store_mark text,
  unique (topic, group_name)
);
INSERT INTO holdfast_queue_group VALUES(33201868623115,'tickets','kitchen',8,NULL);
INSERT INTO holdfast_queue_group VALUES(102868440232710,'orders','mail',8,NULL);
INSERT INTO holdfast_queue_group VALUES(111115258608201,'orders','billing',8,NULL);
INSERT INTO holdfast_queue_group VALUES(129744187440010,'replies','sagas',8,NULL);
CREATE TABLE IF NOT EXISTS "holdfast_consumer" (
  topic text not null,
  name text not null,
  group_name text not null,
  renames integer not null default 0,
  deployed_at_ms integer,
  removed_at_offset integer,
  takeovers integer not null default 0,
  other_store_mark text,
  primary key (topic, name)
);
INSERT INTO holdfast_consumer VALUES('orders','mail','mail',0,NULL,NULL,0,NULL);
INSERT INTO holdfast_consumer VALUES('orders','billing','billing',0,NULL,NULL,0,NULL);
INSERT INTO holdfast_consumer VALUES('tickets','kitchen','kitchen',0,NULL,NULL,0,NULL);
INSERT INTO holdfast_consumer VALUES('replies','sagas','sagas',0,NULL,NULL,0,NULL);
CREATE TABLE IF NOT EXISTS "holdfast_queue_message" (
  log_offset integer not null,
  published_at_ms integer not null,
  appended_at_ms integer not null,
  partition_no smallint not null,
  has_random_id smallint not null default 0,
  topic text not null,
  message_id text not null,
  message_key text,
  payload text not null,
  headers text,
  primary key (topic, log_offset)
) without rowid;
INSERT INTO holdfast_queue_message VALUES(0,1798688598358,1798688598476,13,0,'orders','handled','handled','{"type":"placed","data":{"key":"handled","name":"handled"}}','{"holdfast-retention":"315360000000,"}');
INSERT INTO holdfast_queue_message VALUES(1,1798688598361,1798688598476,7,0,'orders','dead','dead','{"type":"placed","data":{"key":"dead","name":"dead"}}','{"holdfast-retention":"315360000000,"}');
INSERT INTO holdfast_queue_message VALUES(2,1798688598361,1798688598476,9,0,'orders','parked','parked','{"type":"placed","data":{"key":"parked","name":"parked"}}','{"holdfast-retention":"315360000000,"}');
INSERT INTO holdfast_queue_message VALUES(3,1798688598362,1798688598476,9,0,'orders','behind','parked','{"type":"placed","data":{"key":"parked","name":"behind"}}','{"holdfast-retention":"315360000000,"}');
INSERT INTO holdfast_queue_message VALUES(4,1798688598706,1798688598729,11,0,'tickets','asking~2f03g9qnc7/cook:do','asking','{"type":"create","data":"asking"}','{"holdfast-reply-topic":"replies","holdfast-saga":"asking~2f03g9qnc7","holdfast-step":"cook","holdfast-phase":"do","holdfast-epoch":"1"}');
INSERT INTO holdfast_queue_message VALUES(5,1798688598706,1798688598729,15,0,'tickets','cancelled~q9jn4t84f/cook:do','cancelled','{"type":"create","data":"cancelled"}','{"holdfast-reply-topic":"replies","holdfast-saga":"cancelled~q9jn4t84f","holdfast-step":"cook","holdfast-phase":"do","holdfast-epoch":"1"}');
CREATE TABLE IF NOT EXISTS "holdfast_queue_pending" (
  group_id integer not null,
  log_offset integer not null,
  appended_at_ms integer not null,
  partition_no integer not null,
  primary key (group_id, partition_no, log_offset)
) without rowid;
INSERT INTO holdfast_queue_pending VALUES(102868440232710,2,1798688598476,1);
INSERT INTO holdfast_queue_pending VALUES(102868440232710,3,1798688598476,1);
INSERT INTO holdfast_queue_pending VALUES(102868440232710,0,1798688598476,5);
INSERT INTO holdfast_queue_pending VALUES(102868440232710,1,1798688598476,7);
CREATE TABLE IF NOT EXISTS "holdfast_two_phase_log" (
  name text primary key,
  id text not null,
  verified text not null default '{}',
  pruned_before_ms integer not null default 0
) without rowid;
CREATE TABLE IF NOT EXISTS "holdfast_two_phase" (
  id text primary key,
  log text not null,
  decision text not null,
  participants text not null,
  decided_by text not null,
  begun_at_ms integer not null,
  decided_at_ms integer not null,
  finished_at_ms integer,
  lost_in text,
  xid integer,
  retention_ms integer not null default 3600000
) without rowid;
CREATE TABLE IF NOT EXISTS "holdfast_two_phase_receipt" (
  log text not null,
  participant text not null,
  begun_at_ms integer not null,
  id text not null,
  primary key (log, participant, begun_at_ms, id)
) without rowid;
CREATE TABLE IF NOT EXISTS "holdfast_two_phase_pruned" (
  log text not null,
  participant text not null,
  before_ms integer not null,
  primary key (log, participant)
) without rowid;
CREATE TABLE IF NOT EXISTS "holdfast_lock" (
  name text primary key,
  token integer not null,
  entries text not null,
  changed_ms integer not null,
  listed_hour integer not null default 0
) without rowid;
INSERT INTO holdfast_lock VALUES('import',1798688598813000,'[{"holder":"host:19133:21:bcf18829-3cbb/1","mode":"exclusive","limit":1,"leftMs":5000,"ageMs":0,"behind":0}]',1798688598813,499636);
CREATE TABLE IF NOT EXISTS "holdfast_id_counter" (
  name text not null,
  instance integer not null,
  next_sequence integer not null,
  primary key (name, instance)
) without rowid;
INSERT INTO holdfast_id_counter VALUES('ids',1,4096);
CREATE TABLE IF NOT EXISTS "holdfast_work" (
  incarnation integer not null,
  started_at_ms integer not null,
  deadline_at_ms integer,
  parent_incarnation integer,
  retry_id integer,
  retention_ms integer not null default 2592000000,
  failure_retention_ms integer,
  kept_ms integer not null default 0,
  priority integer not null default 0,
  place integer not null default 0,
  id text primary key,
  name text not null,
  kind text,
  parent_id text,
  work_key text,
  dedup_key text,
  input_hash text,
  input text,
  context text,
  dedup text,
  input_check smallint not null default 0,
  is_erased smallint not null default 0,
  events smallint not null default 0,
  begun smallint not null default 0,
  is_ready smallint not null default 0,
  cancel smallint not null default 0,
  crashes integer not null default 0,
  interruptions integer not null default 0,
  interrupted_step text,
  mismatched_at_ms integer,
  mismatched_by text,
  due_at_ms integer,
  parked_at_ms integer,
  claimed_at_ms integer,
  epoch integer not null default 0,
  holder text,
  held_epoch integer,
  ended_at_ms integer,
  phase text not null,
  waits_for text,
  waits text,
  output text,
  reason text,
  cause text,
  poll_at_ms integer generated always as (case
    when phase not in ('forward', 'compensating') or held_epoch is not null then null
    when events > 0 then 0
    else due_at_ms end) virtual,
  urgency integer generated always as (cancel * 10000 + priority * 2 + begun) stored,
  state text generated always as (case
    when phase <> 'forward' then phase
    when held_epoch is not null then 'running'
    when events > 0 then 'queued'
    when waits_for = 'retry' then 'retrying'
    when waits_for is not null then 'waiting'
    when begun = 0 and due_at_ms > started_at_ms then 'scheduled'
    else 'queued' end) stored
);
INSERT INTO holdfast_work VALUES(238646711114216,1798688598364,NULL,NULL,NULL,315360000000,NULL,0,0,0,'completed','checkout',NULL,NULL,NULL,NULL,'jKfSbg1zaAx6lvfY','"completed"',NULL,NULL,1,0,0,1,0,0,0,0,NULL,NULL,NULL,NULL,NULL,1798688598458,1,'host:19133:16:bcf18829-3cbb',NULL,1798688598681,'completed',NULL,NULL,'{"at":{"$holdfast":"Date","value":"1970-01-01T00:00:00.000Z"},"cents":{"$holdfast":"bigint","value":"1152921504606846976"},"tags":{"$holdfast":"Set","value":["é"]},"bytes":{"$holdfast":"Uint8Array","value":"AP8="}}',NULL,NULL);
INSERT INTO holdfast_work VALUES(203190058492504,1798688598366,NULL,NULL,NULL,315360000000,NULL,0,0,0,'sleeping','checkout',NULL,NULL,NULL,NULL,'vtU38ODCjkEJXXvN','"sleeping"',NULL,NULL,1,0,0,1,0,0,0,0,NULL,NULL,NULL,1798774998594,1798688598627,1798688598458,1,'host:19133:16:bcf18829-3cbb',NULL,NULL,'forward','timer','[{"for":"timer","name":"wait"}]',NULL,NULL,NULL);
INSERT INTO holdfast_work VALUES(16118839762062,1798688598368,NULL,NULL,NULL,315360000000,NULL,0,0,0,'parent','checkout',NULL,NULL,NULL,NULL,'Z9cwxzeiDFobfrmb','"parent"',NULL,NULL,1,0,0,1,0,0,0,0,NULL,NULL,NULL,NULL,1798688598689,1798688598458,1,'host:19133:16:bcf18829-3cbb',NULL,NULL,'forward','child','[{"for":"child","name":"parent/child"}]',NULL,NULL,NULL);
INSERT INTO holdfast_work VALUES(159380337869096,1798688598370,NULL,NULL,NULL,315360000000,NULL,0,0,0,'waiting','checkout',NULL,NULL,NULL,NULL,'Wem_IMAoB8PLYXod','"waiting"',NULL,NULL,1,0,0,1,0,0,0,0,NULL,NULL,NULL,NULL,1798688598627,1798688598458,1,'host:19133:16:bcf18829-3cbb',NULL,NULL,'forward','signal','[{"for":"signal","name":"approved"}]',NULL,NULL,NULL);
INSERT INTO holdfast_work VALUES(189942432790249,1798688598371,NULL,NULL,NULL,315360000000,NULL,0,0,0,'signalled','checkout',NULL,NULL,NULL,NULL,'MVHkhBTzvk0oRRp5','"signalled"',NULL,NULL,1,0,0,1,0,0,0,0,NULL,NULL,NULL,NULL,1798688598627,1798688598458,1,'host:19133:16:bcf18829-3cbb',NULL,NULL,'forward','signal','[{"for":"signal","name":"approved"}]',NULL,NULL,NULL);
INSERT INTO holdfast_work VALUES(245444076114343,1798688598371,NULL,NULL,NULL,315360000000,NULL,0,0,0,'asking','checkout',NULL,NULL,NULL,NULL,'NSsBwZpdteKzNkN8','"asking"',NULL,NULL,1,0,0,1,0,0,0,0,NULL,NULL,NULL,NULL,1798688598689,1798688598458,1,'host:19133:16:bcf18829-3cbb',NULL,NULL,'forward','reply','[{"for":"reply","name":"cook"}]',NULL,NULL,NULL);
INSERT INTO holdfast_work VALUES(74096892739167,1798688598372,NULL,NULL,NULL,315360000000,NULL,0,0,0,'cancelled','checkout',NULL,NULL,NULL,NULL,'Mv01wqzc6cDmFihD','"cancelled"',NULL,NULL,1,0,0,1,0,0,0,0,NULL,NULL,NULL,NULL,1798688598689,1798688598458,1,'host:19133:16:bcf18829-3cbb',NULL,NULL,'forward','reply','[{"for":"reply","name":"cook"}]',NULL,NULL,NULL);
INSERT INTO holdfast_work VALUES(211788056162033,1798688598373,NULL,NULL,NULL,315360000000,NULL,0,0,0,'retrying','checkout',NULL,NULL,NULL,NULL,'h9hbsnjpM2VrNDb-','"retrying"',NULL,NULL,1,0,0,1,0,0,0,0,NULL,NULL,NULL,1798769951060,1798688598689,1798688598458,1,'host:19133:16:bcf18829-3cbb',NULL,NULL,'forward','retry','[{"for":"retry","name":"charge"}]',NULL,NULL,NULL);
INSERT INTO holdfast_work VALUES(44942056075175,1798688598375,NULL,NULL,NULL,315360000000,NULL,0,0,0,'compensating','checkout',NULL,NULL,NULL,NULL,'vrutQc-XKEoNYDf3','"compensating"',NULL,NULL,1,0,0,1,0,0,0,0,NULL,NULL,NULL,1798772122319,1798688598737,1798688598458,1,'host:19133:16:bcf18829-3cbb',NULL,NULL,'compensating','retry','[{"for":"retry","name":"reserve"}]',NULL,'{"group":"ee5110bacb","headline":"out of stock","name":"Error","message":"out of stock"}',NULL);
INSERT INTO holdfast_work VALUES(69850443729788,1798688598376,NULL,NULL,NULL,315360000000,NULL,0,0,0,'stuck','checkout',NULL,NULL,NULL,NULL,'8GKjV9dYpOPYHu5z','"stuck"',NULL,NULL,1,0,0,1,0,0,0,0,NULL,NULL,NULL,NULL,NULL,1798688598458,1,'host:19133:16:bcf18829-3cbb',NULL,NULL,'stuck',NULL,NULL,NULL,'{"group":"ad87ef1434","headline":"the compensation of step \"reserve\" failed: the service fails","name":"Error","message":"the service fails","during":"the compensation of step \"reserve\"","position":"0","phase":"compensate"}','ad87ef1434');
INSERT INTO holdfast_work VALUES(270505863645765,1798688598377,NULL,NULL,NULL,315360000000,NULL,0,0,0,'delayed','checkout',NULL,NULL,NULL,NULL,'JZxj9vS9O1HIWokS','"delayed"',NULL,NULL,1,0,0,0,0,0,0,0,NULL,NULL,NULL,1798774998377,NULL,NULL,0,NULL,NULL,NULL,'forward',NULL,NULL,NULL,NULL,NULL);
INSERT INTO holdfast_work VALUES(17344771665776,1798688598377,NULL,NULL,NULL,2592000000,NULL,0,0,0,'a52aedfb-64b4-468c-a635-985f474d74d5','index',NULL,NULL,NULL,'page','hBSe1SrjMv-5LVbU','"last"',NULL,'debounce',1,0,0,0,0,0,0,0,NULL,NULL,NULL,1798774998378,NULL,NULL,0,NULL,NULL,NULL,'forward',NULL,NULL,NULL,NULL,NULL);
INSERT INTO holdfast_work VALUES(263256362915329,1798688598663,NULL,16118839762062,NULL,315360000000,NULL,0,0,0,'parent/child','child',NULL,'parent',NULL,NULL,'K-iMpCQsduglOsYk','null',NULL,NULL,1,0,0,1,0,0,0,0,NULL,NULL,NULL,1798774998688,1798688598696,1798688598682,1,'host:19133:16:bcf18829-3cbb',NULL,NULL,'forward','timer','[{"for":"timer","name":"wait"}]',NULL,NULL,NULL);
INSERT INTO holdfast_work VALUES(100393413540543,1798688598910,NULL,NULL,NULL,315360000000,NULL,0,0,0,'crashed','checkout',NULL,NULL,NULL,NULL,'oWISMgFX5keyYUOa','"crashed"',NULL,NULL,1,0,0,1,1,0,0,0,NULL,NULL,NULL,1798688598910,NULL,1798688598910,1,'host:19133:22:bcf18829-3cbb',1,NULL,'forward',NULL,NULL,NULL,NULL,NULL);
INSERT INTO holdfast_work VALUES(253844498945671,1798688598949,NULL,NULL,NULL,315360000000,NULL,0,0,0,'new','checkout',NULL,NULL,NULL,NULL,'CDgtwqxAhKDGwSZg','"new"',NULL,NULL,1,0,0,1,1,0,0,0,NULL,NULL,NULL,1798688598949,NULL,1798688598949,1,'host:19133:22:bcf18829-3cbb',1,NULL,'forward',NULL,NULL,NULL,NULL,NULL);
CREATE TABLE IF NOT EXISTS "holdfast_work_call" (
  incarnation integer not null,
  began_at_ms integer not null,
  begin_order integer not null,
  ids_drawn integer not null,
  made_after integer not null default 0,
  position text not null,
  kind text not null,
  step text not null,
  caller text,
  input_hash text,
  attempts integer not null,
  failures integer not null,
  delivery_order integer not null default 0,
  stage smallint not null,
  outcome text,
  result text,
  error text,
  failure text,
  failed_attempts text,
  due_at_ms integer,
  settled_at_ms integer,
  finished_at_ms integer,
  primary key (incarnation, position)
) without rowid;
INSERT INTO holdfast_work_call VALUES(16118839762062,1798688598464,1,0,0,'0','transaction','reserve',NULL,NULL,0,0,2,1,'done','{"at":{"$holdfast":"Date","value":"1970-01-01T00:00:00.000Z"},"cents":{"$holdfast":"bigint","value":"1152921504606846976"},"tags":{"$holdfast":"Set","value":["é"]},"bytes":{"$holdfast":"Uint8Array","value":"AP8="}}',NULL,NULL,NULL,NULL,1798688598546,NULL);
INSERT INTO holdfast_work_call VALUES(16118839762062,1798688598551,2,0,2,'1','step','charge',NULL,NULL,0,0,3,1,'done',NULL,NULL,NULL,NULL,NULL,1798688598594,NULL);
INSERT INTO holdfast_work_call VALUES(16118839762062,1798688598595,3,0,3,'2','child','child',NULL,'K-iMpCQsduglOsYk',0,0,0,0,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO holdfast_work_call VALUES(44942056075175,1798688598676,3,0,0,'#compensate','compensate','',NULL,NULL,0,0,0,1,'done','{"kind":"failed","error":{"group":"ee5110bacb","headline":"out of stock","name":"Error","message":"out of stock"}}',NULL,NULL,NULL,NULL,1798688598676,NULL);
INSERT INTO holdfast_work_call VALUES(44942056075175,1798688598464,1,0,0,'0','transaction','reserve',NULL,NULL,1,1,2,1,'done','{"at":{"$holdfast":"Date","value":"1970-01-01T00:00:00.000Z"},"cents":{"$holdfast":"bigint","value":"1152921504606846976"},"tags":{"$holdfast":"Set","value":["é"]},"bytes":{"$holdfast":"Uint8Array","value":"AP8="}}',NULL,'{"group":"ad87ef1434","headline":"the compensation of step \"reserve\" failed: the service fails","name":"Error","message":"the service fails","during":"the compensation of step \"reserve\"","phase":"compensate","sinceMs":1798688598713}','[{"phase":"compensate","beganAtMs":1798688598707,"retryAtMs":1798772122319,"endedAtMs":1798688598713,"worker":"host:19133:16:bcf18829-3cbb","number":1,"error":{"name":"Error","headline":"the service fails"}}]',1798772122319,1798688598649,NULL);
INSERT INTO holdfast_work_call VALUES(44942056075175,1798688598650,2,0,2,'1','step','charge',NULL,NULL,0,0,3,1,'done',NULL,NULL,NULL,NULL,NULL,1798688598670,NULL);
INSERT INTO holdfast_work_call VALUES(69850443729788,1798688598676,3,0,0,'#compensate','compensate','',NULL,NULL,0,0,0,1,'done','{"kind":"failed","error":{"group":"ee5110bacb","headline":"out of stock","name":"Error","message":"out of stock"}}',NULL,NULL,NULL,NULL,1798688598676,NULL);
INSERT INTO holdfast_work_call VALUES(69850443729788,1798688598464,1,0,0,'0','transaction','reserve',NULL,NULL,1,0,2,1,'done','{"at":{"$holdfast":"Date","value":"1970-01-01T00:00:00.000Z"},"cents":{"$holdfast":"bigint","value":"1152921504606846976"},"tags":{"$holdfast":"Set","value":["é"]},"bytes":{"$holdfast":"Uint8Array","value":"AP8="}}',NULL,'{"group":"ad87ef1434","headline":"the compensation of step \"reserve\" failed: the service fails","name":"Error","message":"the service fails","during":"the compensation of step \"reserve\"","phase":"compensate","sinceMs":1798688598714}','[{"phase":"compensate","beganAtMs":1798688598707,"endedAtMs":1798688598714,"worker":"host:19133:16:bcf18829-3cbb","number":1,"error":{"name":"Error","headline":"the service fails"}}]',NULL,1798688598653,NULL);
INSERT INTO holdfast_work_call VALUES(69850443729788,1798688598654,2,0,2,'1','step','charge',NULL,NULL,0,0,3,1,'done',NULL,NULL,NULL,NULL,NULL,1798688598670,NULL);
INSERT INTO holdfast_work_call VALUES(74096892739167,1798688598464,1,0,0,'0','transaction','reserve',NULL,NULL,0,0,2,1,'done','{"at":{"$holdfast":"Date","value":"1970-01-01T00:00:00.000Z"},"cents":{"$holdfast":"bigint","value":"1152921504606846976"},"tags":{"$holdfast":"Set","value":["é"]},"bytes":{"$holdfast":"Uint8Array","value":"AP8="}}',NULL,NULL,NULL,NULL,1798688598633,NULL);
INSERT INTO holdfast_work_call VALUES(74096892739167,1798688598634,2,0,2,'1','step','charge',NULL,NULL,0,0,3,1,'done',NULL,NULL,NULL,NULL,NULL,1798688598670,NULL);
INSERT INTO holdfast_work_call VALUES(74096892739167,1798688598676,3,0,3,'2','message','cook',NULL,'Mv01wqzc6cDmFihD',0,0,0,0,NULL,'"cancelled"',NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO holdfast_work_call VALUES(100393413540543,1798688598911,1,0,0,'0','transaction','reserve',NULL,NULL,0,0,2,1,'done','{"at":{"$holdfast":"Date","value":"1970-01-01T00:00:00.000Z"},"cents":{"$holdfast":"bigint","value":"1152921504606846976"},"tags":{"$holdfast":"Set","value":["é"]},"bytes":{"$holdfast":"Uint8Array","value":"AP8="}}',NULL,NULL,NULL,NULL,1798688598922,NULL);
INSERT INTO holdfast_work_call VALUES(100393413540543,1798688598923,2,0,2,'1','step','charge',NULL,NULL,0,0,0,0,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO holdfast_work_call VALUES(159380337869096,1798688598464,1,0,0,'0','transaction','reserve',NULL,NULL,0,0,2,1,'done','{"at":{"$holdfast":"Date","value":"1970-01-01T00:00:00.000Z"},"cents":{"$holdfast":"bigint","value":"1152921504606846976"},"tags":{"$holdfast":"Set","value":["é"]},"bytes":{"$holdfast":"Uint8Array","value":"AP8="}}',NULL,NULL,NULL,NULL,1798688598558,NULL);
INSERT INTO holdfast_work_call VALUES(159380337869096,1798688598560,2,0,2,'1','step','charge',NULL,NULL,0,0,3,1,'done',NULL,NULL,NULL,NULL,NULL,1798688598594,NULL);
INSERT INTO holdfast_work_call VALUES(159380337869096,1798688598595,3,0,3,'2','receive','approved',NULL,NULL,0,0,0,0,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO holdfast_work_call VALUES(189942432790249,1798688598464,1,0,0,'0','transaction','reserve',NULL,NULL,0,0,2,1,'done','{"at":{"$holdfast":"Date","value":"1970-01-01T00:00:00.000Z"},"cents":{"$holdfast":"bigint","value":"1152921504606846976"},"tags":{"$holdfast":"Set","value":["é"]},"bytes":{"$holdfast":"Uint8Array","value":"AP8="}}',NULL,NULL,NULL,NULL,1798688598573,NULL);
INSERT INTO holdfast_work_call VALUES(189942432790249,1798688598577,2,0,2,'1','step','charge',NULL,NULL,0,0,3,1,'done',NULL,NULL,NULL,NULL,NULL,1798688598594,NULL);
INSERT INTO holdfast_work_call VALUES(189942432790249,1798688598595,3,0,3,'2','receive','approved',NULL,NULL,0,0,0,0,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO holdfast_work_call VALUES(203190058492504,1798688598464,1,0,0,'0','transaction','reserve',NULL,NULL,0,0,2,1,'done','{"at":{"$holdfast":"Date","value":"1970-01-01T00:00:00.000Z"},"cents":{"$holdfast":"bigint","value":"1152921504606846976"},"tags":{"$holdfast":"Set","value":["é"]},"bytes":{"$holdfast":"Uint8Array","value":"AP8="}}',NULL,NULL,NULL,NULL,1798688598519,NULL);
INSERT INTO holdfast_work_call VALUES(203190058492504,1798688598521,2,0,2,'1','step','charge',NULL,NULL,0,0,3,1,'done',NULL,NULL,NULL,NULL,NULL,1798688598594,NULL);
INSERT INTO holdfast_work_call VALUES(203190058492504,1798688598594,3,0,3,'2','sleep','wait',NULL,NULL,0,0,0,1,'done',NULL,NULL,NULL,NULL,1798774998594,1798688598594,NULL);
INSERT INTO holdfast_work_call VALUES(211788056162033,1798688598464,1,0,0,'0','transaction','reserve',NULL,NULL,0,0,2,1,'done','{"at":{"$holdfast":"Date","value":"1970-01-01T00:00:00.000Z"},"cents":{"$holdfast":"bigint","value":"1152921504606846976"},"tags":{"$holdfast":"Set","value":["é"]},"bytes":{"$holdfast":"Uint8Array","value":"AP8="}}',NULL,NULL,NULL,NULL,1798688598641,NULL);
INSERT INTO holdfast_work_call VALUES(211788056162033,1798688598643,2,0,2,'1','step','charge',NULL,NULL,1,1,0,0,'failed',NULL,'{"group":"ad87ef1434","headline":"the service fails","name":"Error","message":"the service fails"}','{"group":"ad87ef1434","headline":"step \"charge\" failed: the service fails","name":"Error","message":"the service fails","during":"step \"charge\"","phase":"do","sinceMs":1798688598669}','[{"phase":"do","beganAtMs":1798688598668,"retryAtMs":1798769951060,"endedAtMs":1798688598669,"worker":"host:19133:16:bcf18829-3cbb","number":1,"error":{"name":"Error","headline":"the service fails"}}]',1798769951060,NULL,NULL);
INSERT INTO holdfast_work_call VALUES(238646711114216,1798688598464,1,0,0,'0','transaction','reserve',NULL,NULL,0,0,2,1,'done','{"at":{"$holdfast":"Date","value":"1970-01-01T00:00:00.000Z"},"cents":{"$holdfast":"bigint","value":"1152921504606846976"},"tags":{"$holdfast":"Set","value":["é"]},"bytes":{"$holdfast":"Uint8Array","value":"AP8="}}',NULL,NULL,NULL,NULL,1798688598479,NULL);
INSERT INTO holdfast_work_call VALUES(238646711114216,1798688598482,2,0,2,'1','step','charge',NULL,NULL,0,0,3,1,'done',NULL,NULL,NULL,NULL,NULL,1798688598594,NULL);
INSERT INTO holdfast_work_call VALUES(238646711114216,1798688598595,3,0,3,'2','transaction','ship',NULL,NULL,0,0,5,1,'done','1',NULL,NULL,NULL,NULL,1798688598679,NULL);
INSERT INTO holdfast_work_call VALUES(245444076114343,1798688598464,1,0,0,'0','transaction','reserve',NULL,NULL,0,0,2,1,'done','{"at":{"$holdfast":"Date","value":"1970-01-01T00:00:00.000Z"},"cents":{"$holdfast":"bigint","value":"1152921504606846976"},"tags":{"$holdfast":"Set","value":["é"]},"bytes":{"$holdfast":"Uint8Array","value":"AP8="}}',NULL,NULL,NULL,NULL,1798688598619,NULL);
INSERT INTO holdfast_work_call VALUES(245444076114343,1798688598621,2,0,2,'1','step','charge',NULL,NULL,0,0,3,1,'done',NULL,NULL,NULL,NULL,NULL,1798688598670,NULL);
INSERT INTO holdfast_work_call VALUES(245444076114343,1798688598676,3,0,3,'2','message','cook',NULL,'NSsBwZpdteKzNkN8',0,0,0,0,NULL,'"asking"',NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO holdfast_work_call VALUES(263256362915329,1798688598688,1,0,0,'0','sleep','wait',NULL,NULL,0,0,0,1,'done',NULL,NULL,NULL,NULL,1798774998688,1798688598688,NULL);
CREATE TABLE IF NOT EXISTS "holdfast_work_signal" (
  number integer primary key,
  work_id text not null,
  incarnation integer not null,
  unread_in text,
  name text not null,
  id text not null,
  payload text,
  sent_at_ms integer not null,
  refusal text,
  unique (incarnation, name, id)
);
INSERT INTO holdfast_work_signal VALUES(1,'signalled',189942432790249,'checkout','approved','201e722a-6e93-46f3-a3a0-d44680a51871','null',1798688598950,NULL);
INSERT INTO holdfast_work_signal VALUES(2,'cancelled',74096892739167,'checkout','/cancel','408cd1dc-b745-4730-bb62-3f48cc2b904c',NULL,1798688598950,NULL);
CREATE TABLE IF NOT EXISTS "holdfast_work_schedule" (
  name text primary key,
  last_tick_ms integer not null,
  cron text not null,
  timezone text not null,
  work_name text not null default '',
  runners text not null default '[]',
  run_id text,
  requested_at_ms integer,
  next_at_ms integer,
  paused_by text,
  is_declared smallint not null default 1,
  input_check smallint not null default 0,
  work_key text,
  input text,
  context text
);
INSERT INTO holdfast_work_schedule VALUES('report',1798688598453,'0 3 * * *','UTC','report','[{"cron":"0 3 * * *","timezone":"UTC","workName":"report","owner":"host:19133:22:bcf18829-3cbb","isFunction":true}]',NULL,NULL,1798772400000,NULL,1,0,NULL,NULL,NULL);
CREATE TABLE IF NOT EXISTS "holdfast_work_runner" (
  name text not null,
  owner text not null,
  kind text,
  limits text not null default '{}',
  primary key (name, owner)
) without rowid;
INSERT INTO holdfast_work_runner VALUES('checkout','',NULL,'{"concurrencyPerWorker":100}');
INSERT INTO holdfast_work_runner VALUES('checkout','host:19133:22:bcf18829-3cbb',NULL,'{"concurrencyPerWorker":100}');
INSERT INTO holdfast_work_runner VALUES('child','',NULL,'{"concurrencyPerWorker":100}');
INSERT INTO holdfast_work_runner VALUES('child','host:19133:22:bcf18829-3cbb',NULL,'{"concurrencyPerWorker":100}');
INSERT INTO holdfast_work_runner VALUES('index','',NULL,'{"concurrencyPerWorker":100,"rate":{"limit":1,"perMs":1000}}');
INSERT INTO holdfast_work_runner VALUES('index','host:19133:22:bcf18829-3cbb',NULL,'{"concurrencyPerWorker":100,"rate":{"limit":1,"perMs":1000}}');
INSERT INTO holdfast_work_runner VALUES('report','','schedule','{"concurrencyPerWorker":100}');
INSERT INTO holdfast_work_runner VALUES('report','host:19133:22:bcf18829-3cbb','schedule','{"concurrencyPerWorker":100}');
CREATE TABLE IF NOT EXISTS "holdfast_work_rate_window" (
  rate_key text primary key,
  window_at_ms integer not null,
  window_ms integer not null,
  used integer not null
) without rowid;
CREATE TABLE IF NOT EXISTS "holdfast_work_request" (
  number integer primary key,
  request_id text not null unique,
  requested_at_ms integer not null default (cast((julianday('now') - 2440587.5) * 86400000.0 as integer)),
  name text not null constraint name_has_1_to_150_characters check (length(name) between 1 and 150),
  id text constraint id_has_1_to_380_characters check (length(id) between 1 and 380),
  input text constraint input_has_at_most_1_mib check (length(cast(input as blob)) <= 1048576),
  priority integer constraint priority_is_0_to_1000 check (priority between 0 and 1000),
  delay_ms integer constraint delay_is_at_most_10_years check (delay_ms <= 315576000000),
  timeout_ms integer constraint timeout_is_1_ms_to_10_years check (timeout_ms between 1 and 315576000000)
);
CREATE TABLE IF NOT EXISTS "holdfast_replica_record" (
  collection text not null,
  record_key text not null,
  vector text not null,
  siblings text not null,
  dead integer not null,
  key_hash integer not null,
  digest integer not null,
  changed_at_ms integer not null,
  retention_ms integer not null default 0,
  primary key (collection, record_key)
);
INSERT INTO holdfast_replica_record VALUES('cart','ada','[["berlin~-jzN_ykZ",1798688598943001]]','[["berlin~-jzN_ykZ",1798688598943001,{"at":"01a2ca31eb9f-0000-berlin","value":"soup"}]]',0,20686664205384,248696845438155,1798688598943,0);
CREATE TABLE IF NOT EXISTS "holdfast_replica_member" (
  replica text primary key,
  is_self integer not null default 0,
  settings text,
  uses_broker integer,
  max_age_ms integer,
  count_floor integer not null default 0,
  heard_at_ms integer,
  pulled_at_ms integer,
  has_ours_at_ms integer,
  has_all_at_ms integer
) without rowid;
INSERT INTO holdfast_replica_member VALUES('berlin',1,'{"set":"default","members":["berlin","paris"]}',NULL,NULL,0,NULL,NULL,NULL,NULL);
CREATE TABLE IF NOT EXISTS "holdfast_replica_conflict" (
  id text primary key,
  collection text not null,
  record_key text not null,
  policy text not null,
  sides text not null,
  decision text not null,
  at_ms integer not null,
  retention_ms integer not null default 2592000000
) without rowid;
CREATE TABLE IF NOT EXISTS "holdfast_replica_ack" (
  change_id text not null,
  replica text not null,
  at_ms integer not null,
  primary key (change_id, replica)
) without rowid;
CREATE TABLE IF NOT EXISTS "holdfast_replica_epoch" (id text primary key, changes integer not null);
INSERT INTO holdfast_replica_epoch VALUES('850f68a9-d6da-4b92-be42-1c6a5d90f195',1);
CREATE TABLE IF NOT EXISTS "holdfast_replica_sum" (bucket integer primary key, records integer not null, digests integer not null) without rowid;
CREATE TABLE IF NOT EXISTS "holdfast_replica_change" (leaf integer not null, records integer not null, digest integer not null);
INSERT INTO holdfast_replica_change VALUES(301,1,207217560779);
CREATE TABLE IF NOT EXISTS "holdfast_audit" (
  id text primary key,
  at_ms integer not null,
  actor text not null,
  action_name text not null,
  target text not null,
  state text not null,
  totals text not null,
  results text not null,
  progress text,
  selection text,
  sent text
);
CREATE TABLE IF NOT EXISTS "holdfast_history" (
  at_ms integer not null,
  scope text not null,
  handled integer not null,
  retried integer not null,
  failed integer not null,
  longest_wait integer not null,
  backlog integer,
  counted_by text,
  primary key (scope, at_ms)
);
INSERT INTO holdfast_history VALUES(1798688580000,'',4,3,2,274,NULL,NULL);
INSERT INTO holdfast_history VALUES(1798688580000,'inbox/billing/orders',1,1,1,274,NULL,NULL);
INSERT INTO holdfast_history VALUES(1798688580000,'inbox/kitchen/tickets',2,0,0,0,NULL,NULL);
INSERT INTO holdfast_history VALUES(1798688580000,'inbox/mail/orders',0,0,0,274,NULL,NULL);
INSERT INTO holdfast_history VALUES(1798688580000,'work/checkout',1,2,1,0,NULL,NULL);
CREATE TABLE IF NOT EXISTS "holdfast_placement" (subject text primary key, value text not null) without rowid;
CREATE TABLE effect (what text, detail text);
INSERT INTO effect VALUES('request','');
INSERT INTO effect VALUES('completed reserve','');
INSERT INTO effect VALUES('sleeping reserve','');
INSERT INTO effect VALUES('parent reserve','');
INSERT INTO effect VALUES('waiting reserve','');
INSERT INTO effect VALUES('billing handled','');
INSERT INTO effect VALUES('signalled reserve','');
INSERT INTO effect VALUES('asking reserve','');
INSERT INTO effect VALUES('cancelled reserve','');
INSERT INTO effect VALUES('retrying reserve','');
INSERT INTO effect VALUES('compensating reserve','');
INSERT INTO effect VALUES('stuck reserve','');
INSERT INTO effect VALUES('completed ship','');
INSERT INTO effect VALUES('asking cook','["replies","asking~2f03g9qnc7","cook"]');
INSERT INTO effect VALUES('cancelled cook','["replies","cancelled~q9jn4t84f","cook"]');
INSERT INTO effect VALUES('crashed reserve','');
INSERT INTO effect VALUES('given','{"key":"92ff782c-c227-8050-bc54-1f2343e0ea10","context":"EtB9RYRIHuKtWhbV.W1siYmVybGlufi1qek5feWtaIiwxNzk4Njg4NTk4OTQzMDAxXV0","id":"7825488622542424286","token":"1798688598813000"}');
DELETE FROM sqlite_sequence;
INSERT INTO sqlite_sequence VALUES('holdfast_outbox',8);
INSERT INTO sqlite_sequence VALUES('holdfast_outbox_later',1);
CREATE INDEX "holdfast_lease_member" on "holdfast_lease" (name) where name = owner;
CREATE INDEX "holdfast_idempotency_record_expiry" on "holdfast_idempotency_record" ((recorded_at_ms + retention_ms))
  where scope not like 'participant/work/%';
CREATE INDEX "holdfast_idempotency_record_barrier" on "holdfast_idempotency_record" (scope, (recorded_at_ms + retention_ms))
  where scope like 'participant/work/%';
CREATE INDEX "holdfast_outbox_name" on "holdfast_outbox" (name);
CREATE INDEX "holdfast_outbox_later_due" on "holdfast_outbox_later" (partition_no, name, due_at_ms, id);
CREATE INDEX "holdfast_outbox_later_message" on "holdfast_outbox_later" (message_id);
CREATE INDEX "holdfast_outbox_parked_key_queue" on "holdfast_outbox_parked" (key_queue, name, sequence);
CREATE INDEX "holdfast_outbox_key_queue_due" on "holdfast_outbox_key_queue" (partition_no, name, due_at_ms);
CREATE INDEX "holdfast_dead_letter_source" on "holdfast_dead_letter" (source, failed_at_ms, id);
CREATE INDEX "holdfast_dead_letter_topic" on "holdfast_dead_letter" (topic, failed_at_ms, id);
CREATE INDEX "holdfast_dead_letter_cause" on "holdfast_dead_letter" (topic, cause, failed_at_ms, id);
CREATE INDEX "holdfast_dead_letter_key" on "holdfast_dead_letter" (substr(message_key, 1, 200), failed_at_ms, id);
CREATE INDEX "holdfast_dead_letter_retry" on "holdfast_dead_letter" (source, topic, failed_at_ms)
  where retry_requested = 1;
CREATE INDEX "holdfast_dead_letter_in_order" on "holdfast_dead_letter" (source, topic, partition_no)
  where is_overtaken = 0;
CREATE INDEX "holdfast_inbox_attempt_started" on "holdfast_inbox_attempt" (started_at_ms);
CREATE INDEX "holdfast_inbox_parked_key_queue" on "holdfast_inbox_parked" (partition_no, scope, topic, key_queue, sequence);
CREATE INDEX "holdfast_inbox_parked_request" on "holdfast_inbox_parked" (scope) where request is not null;
CREATE INDEX "holdfast_queue_topic_swept" on "holdfast_queue_topic" (topic) where first_offset > 0;
CREATE INDEX "holdfast_queue_message_end" on "holdfast_queue_message" (topic, (appended_at_ms + case when (case when json_valid(headers) then headers ->> '$."holdfast-retention"' end) glob '[0-9]*,[0-9]*'
    then cast(substr((case when json_valid(headers) then headers ->> '$."holdfast-retention"' end), instr((case when json_valid(headers) then headers ->> '$."holdfast-retention"' end), ',') + 1) as integer) end))
  where appended_at_ms + case when (case when json_valid(headers) then headers ->> '$."holdfast-retention"' end) glob '[0-9]*,[0-9]*'
    then cast(substr((case when json_valid(headers) then headers ->> '$."holdfast-retention"' end), instr((case when json_valid(headers) then headers ->> '$."holdfast-retention"' end), ',') + 1) as integer) end is not null;
CREATE INDEX "holdfast_two_phase_open" on "holdfast_two_phase" (log, begun_at_ms, id) where finished_at_ms is null;
CREATE INDEX "holdfast_two_phase_finished" on "holdfast_two_phase" (log, decision, begun_at_ms, id)
  where finished_at_ms is not null;
CREATE INDEX "holdfast_two_phase_expiry" on "holdfast_two_phase" ((begun_at_ms + retention_ms)) where decision = 'abort' and finished_at_ms is not null;
CREATE INDEX "holdfast_lock_held" on "holdfast_lock" (listed_hour);
CREATE INDEX "holdfast_work_poll" on "holdfast_work" (name, poll_at_ms)
  where poll_at_ms is not null and urgency >= 0;
CREATE INDEX "holdfast_work_urgency" on "holdfast_work" (name, urgency, poll_at_ms, place)
  where poll_at_ms is not null and priority >= 0;
CREATE INDEX "holdfast_work_ready" on "holdfast_work" (name, urgency, work_key, poll_at_ms, place)
  where poll_at_ms is not null and work_key is not null and is_ready = 1;
CREATE INDEX "holdfast_work_unready" on "holdfast_work" (name, poll_at_ms)
  where poll_at_ms is not null and work_key is not null and is_ready = 0;
CREATE INDEX "holdfast_work_deadline" on "holdfast_work" (name, deadline_at_ms)
  where deadline_at_ms is not null and poll_at_ms is not null and cancel = 0 and (begun = 1 or coalesce(dedup, 'unique') = 'unique');
CREATE INDEX "holdfast_work_state" on "holdfast_work" (state, name, started_at_ms, id)
  where state is not null;
CREATE INDEX "holdfast_work_timed" on "holdfast_work" (state, name, poll_at_ms)
  where state in ('scheduled', 'waiting');
CREATE INDEX "holdfast_work_held" on "holdfast_work" (name)
  where held_epoch is not null and phase <> 'forward';
CREATE INDEX "holdfast_work_key" on "holdfast_work" (work_key, started_at_ms, id)
  where work_key > '';
CREATE INDEX "holdfast_work_dedup_key" on "holdfast_work" (dedup_key, started_at_ms, id)
  where dedup_key > '';
CREATE INDEX "holdfast_work_parked" on "holdfast_work" (parked_at_ms)
  where parked_at_ms is not null;
CREATE INDEX "holdfast_work_mismatched" on "holdfast_work" (name)
  where mismatched_at_ms is not null;
CREATE INDEX "holdfast_work_interrupted" on "holdfast_work" (name)
  where interruptions >= 3;
CREATE INDEX "holdfast_work_cause" on "holdfast_work" (name, cause, started_at_ms, id)
  where cause is not null;
CREATE INDEX "holdfast_work_ended" on "holdfast_work" (ended_at_ms)
  where ended_at_ms is not null;
CREATE INDEX "holdfast_work_expiry" on "holdfast_work" ((ended_at_ms + (case when cause is null then
    case when kind = 'job' and retention_ms = 86400000 and phase <> 'completed' then 2592000000 else retention_ms end
  when failure_retention_ms is not null then failure_retention_ms
  when retention_ms > 2592000000 then retention_ms else 2592000000 end) + kept_ms))
  where ended_at_ms + (case when cause is null then
    case when kind = 'job' and retention_ms = 86400000 and phase <> 'completed' then 2592000000 else retention_ms end
  when failure_retention_ms is not null then failure_retention_ms
  when retention_ms > 2592000000 then retention_ms else 2592000000 end) + kept_ms is not null;
CREATE UNIQUE INDEX "holdfast_work_dedup" on "holdfast_work" (name, dedup_key, (case when dedup = 'unique' then 0 when dedup = 'debounce' and begun = 0 then 1 end))
  where dedup is not null and ended_at_ms is null;
CREATE INDEX "holdfast_work_signal_order" on "holdfast_work_signal" (incarnation, number);
CREATE INDEX "holdfast_work_signal_unread" on "holdfast_work_signal" (unread_in, number) where unread_in is not null;
CREATE INDEX "holdfast_work_schedule_next" on "holdfast_work_schedule" (work_name, next_at_ms) where next_at_ms is not null and paused_by is null;
CREATE INDEX "holdfast_work_schedule_kind" on "holdfast_work_schedule" (work_name, name);
CREATE INDEX "holdfast_work_schedule_declared" on "holdfast_work_schedule" (name) where is_declared = 1;
CREATE INDEX "holdfast_work_schedule_tick" on "holdfast_work_schedule" (last_tick_ms);
CREATE INDEX "holdfast_work_runner_owner" on "holdfast_work_runner" (owner);
CREATE INDEX "holdfast_work_rate_window_expiry" on "holdfast_work_rate_window" ((window_at_ms + window_ms));
CREATE INDEX "holdfast_work_request_order" on "holdfast_work_request" (name, number);
CREATE INDEX "holdfast_work_request_id" on "holdfast_work_request" ((coalesce(id, request_id)));
CREATE INDEX "holdfast_replica_record_hash" on "holdfast_replica_record" (key_hash, digest);
CREATE INDEX "holdfast_replica_record_changed" on "holdfast_replica_record" (changed_at_ms);
CREATE INDEX "holdfast_replica_record_dead" on "holdfast_replica_record" ((changed_at_ms + retention_ms))
  where dead = 1;
CREATE UNIQUE INDEX "holdfast_replica_member_self" on "holdfast_replica_member" (is_self) where is_self = 1;
CREATE INDEX "holdfast_replica_conflict_at" on "holdfast_replica_conflict" (at_ms, id);
CREATE INDEX "holdfast_replica_conflict_of" on "holdfast_replica_conflict" (collection, at_ms, id);
CREATE INDEX "holdfast_replica_conflict_key" on "holdfast_replica_conflict" (record_key, at_ms, id);
CREATE INDEX "holdfast_replica_conflict_expiry" on "holdfast_replica_conflict" ((at_ms + retention_ms));
CREATE INDEX "holdfast_replica_ack_at" on "holdfast_replica_ack" (at_ms);
CREATE TRIGGER "holdfast_replica_count_insert" after insert on "holdfast_replica_record"
  begin insert into "holdfast_replica_change" values (new.key_hash >> 36, 1, (new.digest & 1099511627775)); end;
CREATE TRIGGER "holdfast_replica_count_update" after update on "holdfast_replica_record"
  begin insert into "holdfast_replica_change" values (old.key_hash >> 36, -1, -(old.digest & 1099511627775)); insert into "holdfast_replica_change" values (new.key_hash >> 36, 1, (new.digest & 1099511627775)); end;
CREATE TRIGGER "holdfast_replica_count_delete" after delete on "holdfast_replica_record"
  begin insert into "holdfast_replica_change" values (old.key_hash >> 36, -1, -(old.digest & 1099511627775)); end;
CREATE INDEX "holdfast_audit_state" on "holdfast_audit" (state, at_ms, id);
CREATE INDEX "holdfast_history_expiry" on "holdfast_history" (at_ms);
COMMIT;
