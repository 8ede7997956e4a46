PRAGMA foreign_keys=OFF;
BEGIN TRANSACTION;
CREATE TABLE IF NOT EXISTS "holdfast_schema" (id integer primary key,
    version integer not null, readable_from integer not null,
    store_id text not null default (lower(hex(randomblob(16)))));
INSERT INTO holdfast_schema VALUES(1,1,1,'7ff7bd2c02d8069eecc8072146f0eb48');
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
INSERT INTO holdfast_lease VALUES('drained','inbox/billing/orders','drain',1,1798702398478,600000,NULL);
INSERT INTO holdfast_lease VALUES('drained','inbox/kitchen/tickets','drain',1,1798702398478,600000,NULL);
INSERT INTO holdfast_lease VALUES('drained','inbox/mail/orders','drain',1,1798702394039,600000,NULL);
INSERT INTO holdfast_lease VALUES('drained','inbox/sagas/replies','drain',1,1798702398478,600000,NULL);
INSERT INTO holdfast_lease VALUES('drained','outbox/default','drain',1,1798702394039,600000,NULL);
INSERT INTO holdfast_lease VALUES('drained','schedule/report','drain',1,1798702398478,600000,NULL);
INSERT INTO holdfast_lease VALUES('drained','work/checkout','drain',1,1798702398478,600000,NULL);
INSERT INTO holdfast_lease VALUES('drained','work/child','drain',1,1798702398478,600000,NULL);
INSERT INTO holdfast_lease VALUES('drained','work/index','drain',1,1798702398478,600000,NULL);
INSERT INTO holdfast_lease VALUES('drained','work/report','drain',1,1798702398478,600000,NULL);
INSERT INTO holdfast_lease VALUES('inbox/billing/orders','0','host:15377:24:b77b6c9a-76e5',2,1798702409103,10000,NULL);
INSERT INTO holdfast_lease VALUES('inbox/billing/orders','1','host:15377:24:b77b6c9a-76e5',2,1798702409103,10000,NULL);
INSERT INTO holdfast_lease VALUES('inbox/billing/orders','2','host:15377:24:b77b6c9a-76e5',2,1798702409103,10000,NULL);
INSERT INTO holdfast_lease VALUES('inbox/billing/orders','3','host:15377:24:b77b6c9a-76e5',2,1798702409103,10000,NULL);
INSERT INTO holdfast_lease VALUES('inbox/billing/orders','4','host:15377:24:b77b6c9a-76e5',2,1798702409103,10000,NULL);
INSERT INTO holdfast_lease VALUES('inbox/billing/orders','5','host:15377:24:b77b6c9a-76e5',2,1798702409103,10000,NULL);
INSERT INTO holdfast_lease VALUES('inbox/billing/orders','6','host:15377:24:b77b6c9a-76e5',2,1798702409103,10000,NULL);
INSERT INTO holdfast_lease VALUES('inbox/billing/orders','7','host:15377:24:b77b6c9a-76e5',2,1798702409103,10000,NULL);
INSERT INTO holdfast_lease VALUES('inbox/billing/orders/members','host:15377:24:b77b6c9a-76e5','host:15377:24:b77b6c9a-76e5',1,1798702409062,10000,NULL);
INSERT INTO holdfast_lease VALUES('inbox/kitchen/tickets','0','host:15377:25:b77b6c9a-76e5',2,1798702409113,10000,NULL);
INSERT INTO holdfast_lease VALUES('inbox/kitchen/tickets','1','host:15377:25:b77b6c9a-76e5',2,1798702409113,10000,NULL);
INSERT INTO holdfast_lease VALUES('inbox/kitchen/tickets','2','host:15377:25:b77b6c9a-76e5',2,1798702409113,10000,NULL);
INSERT INTO holdfast_lease VALUES('inbox/kitchen/tickets','3','host:15377:25:b77b6c9a-76e5',2,1798702409113,10000,NULL);
INSERT INTO holdfast_lease VALUES('inbox/kitchen/tickets','4','host:15377:25:b77b6c9a-76e5',2,1798702409113,10000,NULL);
INSERT INTO holdfast_lease VALUES('inbox/kitchen/tickets','5','host:15377:25:b77b6c9a-76e5',2,1798702409113,10000,NULL);
INSERT INTO holdfast_lease VALUES('inbox/kitchen/tickets','6','host:15377:25:b77b6c9a-76e5',2,1798702409113,10000,NULL);
INSERT INTO holdfast_lease VALUES('inbox/kitchen/tickets','7','host:15377:25:b77b6c9a-76e5',2,1798702409113,10000,NULL);
INSERT INTO holdfast_lease VALUES('inbox/kitchen/tickets/members','host:15377:25:b77b6c9a-76e5','host:15377:25:b77b6c9a-76e5',1,1798702409064,10000,NULL);
INSERT INTO holdfast_lease VALUES('inbox/mail/orders','0','host:15377:15:b77b6c9a-76e5',1,0,10000,NULL);
INSERT INTO holdfast_lease VALUES('inbox/mail/orders','1','host:15377:15:b77b6c9a-76e5',1,0,10000,NULL);
INSERT INTO holdfast_lease VALUES('inbox/mail/orders','2','host:15377:15:b77b6c9a-76e5',1,0,10000,NULL);
INSERT INTO holdfast_lease VALUES('inbox/mail/orders','3','host:15377:15:b77b6c9a-76e5',1,0,10000,NULL);
INSERT INTO holdfast_lease VALUES('inbox/mail/orders','4','host:15377:15:b77b6c9a-76e5',1,0,10000,NULL);
INSERT INTO holdfast_lease VALUES('inbox/mail/orders','5','host:15377:15:b77b6c9a-76e5',1,0,10000,NULL);
INSERT INTO holdfast_lease VALUES('inbox/mail/orders','6','host:15377:15:b77b6c9a-76e5',1,0,10000,NULL);
INSERT INTO holdfast_lease VALUES('inbox/mail/orders','7','host:15377:15:b77b6c9a-76e5',1,0,10000,NULL);
INSERT INTO holdfast_lease VALUES('inbox/sagas/replies','0','host:15377:26:b77b6c9a-76e5',2,1798702409115,10000,NULL);
INSERT INTO holdfast_lease VALUES('inbox/sagas/replies','1','host:15377:26:b77b6c9a-76e5',2,1798702409115,10000,NULL);
INSERT INTO holdfast_lease VALUES('inbox/sagas/replies','2','host:15377:26:b77b6c9a-76e5',2,1798702409115,10000,NULL);
INSERT INTO holdfast_lease VALUES('inbox/sagas/replies','3','host:15377:26:b77b6c9a-76e5',2,1798702409115,10000,NULL);
INSERT INTO holdfast_lease VALUES('inbox/sagas/replies','4','host:15377:26:b77b6c9a-76e5',2,1798702409115,10000,NULL);
INSERT INTO holdfast_lease VALUES('inbox/sagas/replies','5','host:15377:26:b77b6c9a-76e5',2,1798702409115,10000,NULL);
INSERT INTO holdfast_lease VALUES('inbox/sagas/replies','6','host:15377:26:b77b6c9a-76e5',2,1798702409115,10000,NULL);
INSERT INTO holdfast_lease VALUES('inbox/sagas/replies','7','host:15377:26:b77b6c9a-76e5',2,1798702409115,10000,NULL);
INSERT INTO holdfast_lease VALUES('inbox/sagas/replies/members','host:15377:26:b77b6c9a-76e5','host:15377:26:b77b6c9a-76e5',1,1798702409083,10000,NULL);
INSERT INTO holdfast_lease VALUES('outbox/default/members','host:15377:23:b77b6c9a-76e5','host:15377:23:b77b6c9a-76e5',1,1798702409027,10000,'cbf50a1d-49c3-4ad9-9088-1bf706343ae5');
INSERT INTO holdfast_lease VALUES('work-runners/members','host:15377:22:b77b6c9a-76e5','host:15377:22:b77b6c9a-76e5',1,1798702408987,10000,'cbf50a1d-49c3-4ad9-9088-1bf706343ae5');
CREATE TABLE IF NOT EXISTS "holdfast_heartbeat" (
  id text not null,
  beat integer not null,
  until_ms integer not null,
  ttl_ms integer not null,
  primary key (id, beat)
);
INSERT INTO holdfast_heartbeat VALUES('c7003d35-09e3-4dfa-96c6-0460adcdbc52',1,1798702403746,10000);
INSERT INTO holdfast_heartbeat VALUES('532e8913-1376-4530-bf9d-dfd150ee9e9c',5,1798702407324,10000);
INSERT INTO holdfast_heartbeat VALUES('cbf50a1d-49c3-4ad9-9088-1bf706343ae5',4,1798702409027,10000);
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
INSERT INTO holdfast_idempotency_record VALUES('inbox/billing','dead','orders',1,NULL,1798702397801,315360000000);
INSERT INTO holdfast_idempotency_record VALUES('inbox/billing','handled','orders',1,NULL,1798702397447,315360000000);
INSERT INTO holdfast_idempotency_record VALUES('inbox/kitchen','asking~230a4xnzfo/cook:do','tickets',1,NULL,1798702398342,604800000);
INSERT INTO holdfast_idempotency_record VALUES('inbox/kitchen','cancelled~proad094x/cook:do','tickets',1,NULL,1798702398371,604800000);
INSERT INTO holdfast_idempotency_record VALUES('once','k','ada',0,'dCNOmK_nSY-12vHzasLXiswzlGT5UHA7jAGYkvmCuQs {"at":{"$holdfast":"Date","value":"1970-01-01T00:00:00.000Z"},"cents":{"$holdfast":"bigint","value":"1152921504606846976"},"tags":{"$holdfast":"Set","value":["é"]},"bytes":{"$holdfast":"Uint8Array","value":"AP8="}}',1798702394258,315360000000);
INSERT INTO holdfast_idempotency_record VALUES('participant/messages','asking~230a4xnzfo','',0,NULL,1798702398346,315360000000);
INSERT INTO holdfast_idempotency_record VALUES('participant/messages','asking~230a4xnzfo','cook/do',0,NULL,1798702398346,315360000000);
INSERT INTO holdfast_idempotency_record VALUES('participant/messages','cancelled~proad094x','',0,NULL,1798702398372,315360000000);
INSERT INTO holdfast_idempotency_record VALUES('participant/messages','cancelled~proad094x','cook/do',0,NULL,1798702398372,315360000000);
CREATE TABLE IF NOT EXISTS "holdfast_fence" (
  resource text primary key,
  token integer not null,
  holder text not null
) without rowid;
INSERT INTO holdfast_fence VALUES('import',1798702398799000,'host:15377:21:b77b6c9a-76e5/1');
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
INSERT INTO holdfast_outbox VALUES(7,'replica',6,0,1798702399657,NULL,'2e37699b-959a-4c25-a0fc-ec2d2c125ef1','replica.default','EtB9RYRIHuKtWhbV','{"v":1,"kind":"change","from":"berlin","at":"01a2cb048077-0000-berlin","collection":"cart","key":"ada","state":{"context":[["berlin~BEhc2a_E",1798702399605001]],"alive":[["berlin~BEhc2a_E",1798702399605001,{"at":"01a2cb048077-0000-berlin","value":"soup"}]]}}',NULL);
INSERT INTO holdfast_outbox VALUES(8,'default',9,1,1798702399657,NULL,'bf8b8477-5571-442e-83de-e883e2f59408','orders','parked','{"type":"placed","data":{"key":"parked","name":"unsent"}}','{"holdfast-retention":"315360000000,"}');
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
INSERT INTO holdfast_outbox_later VALUES(1,'default',13,1798788794341,1798702394341,'delayed','orders','delayed','{"type":"placed","data":{"key":"delayed","name":"delayed"}}','{"holdfast-retention":"315360000000,"}');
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
INSERT INTO holdfast_dead_letter VALUES('a6e30056-81b4-49c9-9a74-607e9f4bfbbe','inbox/billing',7,1,0,NULL,0,1798702397802,1798702394302,'dead','orders','dead','{"type":"placed","data":{"key":"dead","name":"dead"}}','{"holdfast-retention":"315360000000,"}','no such customer','924c9702de','{"group":"924c9702de","headline":"no such customer","name":"HoldfastError","message":"no such customer","code":"MESSAGE_INVALID","outcome":"not-applied"}');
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
INSERT INTO holdfast_inbox_session VALUES('inbox/billing/orders',0,'host:15377:24:b77b6c9a-76e5');
INSERT INTO holdfast_inbox_session VALUES('inbox/billing/orders',1,'host:15377:24:b77b6c9a-76e5');
INSERT INTO holdfast_inbox_session VALUES('inbox/billing/orders',2,'host:15377:24:b77b6c9a-76e5');
INSERT INTO holdfast_inbox_session VALUES('inbox/billing/orders',3,'host:15377:24:b77b6c9a-76e5');
INSERT INTO holdfast_inbox_session VALUES('inbox/billing/orders',4,'host:15377:24:b77b6c9a-76e5');
INSERT INTO holdfast_inbox_session VALUES('inbox/billing/orders',5,'host:15377:24:b77b6c9a-76e5');
INSERT INTO holdfast_inbox_session VALUES('inbox/billing/orders',6,'host:15377:24:b77b6c9a-76e5');
INSERT INTO holdfast_inbox_session VALUES('inbox/billing/orders',7,'host:15377:24:b77b6c9a-76e5');
INSERT INTO holdfast_inbox_session VALUES('inbox/kitchen/tickets',0,'host:15377:25:b77b6c9a-76e5');
INSERT INTO holdfast_inbox_session VALUES('inbox/kitchen/tickets',1,'host:15377:25:b77b6c9a-76e5');
INSERT INTO holdfast_inbox_session VALUES('inbox/kitchen/tickets',2,'host:15377:25:b77b6c9a-76e5');
INSERT INTO holdfast_inbox_session VALUES('inbox/kitchen/tickets',3,'host:15377:25:b77b6c9a-76e5');
INSERT INTO holdfast_inbox_session VALUES('inbox/kitchen/tickets',4,'host:15377:25:b77b6c9a-76e5');
INSERT INTO holdfast_inbox_session VALUES('inbox/kitchen/tickets',5,'host:15377:25:b77b6c9a-76e5');
INSERT INTO holdfast_inbox_session VALUES('inbox/kitchen/tickets',6,'host:15377:25:b77b6c9a-76e5');
INSERT INTO holdfast_inbox_session VALUES('inbox/kitchen/tickets',7,'host:15377:25:b77b6c9a-76e5');
INSERT INTO holdfast_inbox_session VALUES('inbox/sagas/replies',0,'host:15377:26:b77b6c9a-76e5');
INSERT INTO holdfast_inbox_session VALUES('inbox/sagas/replies',1,'host:15377:26:b77b6c9a-76e5');
INSERT INTO holdfast_inbox_session VALUES('inbox/sagas/replies',2,'host:15377:26:b77b6c9a-76e5');
INSERT INTO holdfast_inbox_session VALUES('inbox/sagas/replies',3,'host:15377:26:b77b6c9a-76e5');
INSERT INTO holdfast_inbox_session VALUES('inbox/sagas/replies',4,'host:15377:26:b77b6c9a-76e5');
INSERT INTO holdfast_inbox_session VALUES('inbox/sagas/replies',5,'host:15377:26:b77b6c9a-76e5');
INSERT INTO holdfast_inbox_session VALUES('inbox/sagas/replies',6,'host:15377:26:b77b6c9a-76e5');
INSERT INTO holdfast_inbox_session VALUES('inbox/sagas/replies',7,'host:15377:26:b77b6c9a-76e5');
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
  is_delay_asked smallint not null default 0,
  lacks_handler smallint not null default 0,
  request text,
  primary key (message_id, scope, topic)
);
INSERT INTO holdfast_inbox_parked VALUES('inbox/billing','orders',1,'key parked',1798702395618001,2,1798702395440,1798757030359,'1798702394305','parked','parked','{"holdfast-retention":"315360000000,"}','{"type":"placed","data":{"key":"parked","name":"parked"}}','{"group":"ad87ef1434","headline":"the service fails","name":"Error","message":"the service fails"}',0,0,NULL);
INSERT INTO holdfast_inbox_parked VALUES('inbox/billing','orders',1,'key parked',1798702395618002,1,1798702395440,1798702397422,'1798702394322','behind','parked','{"holdfast-retention":"315360000000,"}','{"type":"placed","data":{"key":"parked","name":"behind"}}',NULL,0,0,NULL);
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
INSERT INTO holdfast_queue_group VALUES(4167701638097,'replies','sagas',8,NULL);
INSERT INTO holdfast_queue_group VALUES(29962882700703,'tickets','kitchen',8,NULL);
INSERT INTO holdfast_queue_group VALUES(34425684985376,'orders','mail',8,NULL);
INSERT INTO holdfast_queue_group VALUES(82680179072881,'orders','billing',8,NULL);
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
INSERT INTO holdfast_queue_message VALUES(0,1798702394287,1798702395440,13,0,'orders','handled','handled','{"type":"placed","data":{"key":"handled","name":"handled"}}','{"holdfast-retention":"315360000000,"}');
INSERT INTO holdfast_queue_message VALUES(1,1798702394302,1798702395440,7,0,'orders','dead','dead','{"type":"placed","data":{"key":"dead","name":"dead"}}','{"holdfast-retention":"315360000000,"}');
INSERT INTO holdfast_queue_message VALUES(2,1798702394305,1798702395440,9,0,'orders','parked','parked','{"type":"placed","data":{"key":"parked","name":"parked"}}','{"holdfast-retention":"315360000000,"}');
INSERT INTO holdfast_queue_message VALUES(3,1798702394322,1798702395440,9,0,'orders','behind','parked','{"type":"placed","data":{"key":"parked","name":"behind"}}','{"holdfast-retention":"315360000000,"}');
INSERT INTO holdfast_queue_message VALUES(4,1798702397914,1798702398227,11,0,'tickets','asking~230a4xnzfo/cook:do','asking','{"type":"create","data":"asking"}','{"holdfast-reply-topic":"replies","holdfast-saga":"asking~230a4xnzfo","holdfast-step":"cook","holdfast-phase":"do","holdfast-epoch":"1"}');
INSERT INTO holdfast_queue_message VALUES(5,1798702398167,1798702398227,15,0,'tickets','cancelled~proad094x/cook:do','cancelled','{"type":"create","data":"cancelled"}','{"holdfast-reply-topic":"replies","holdfast-saga":"cancelled~proad094x","holdfast-step":"cook","holdfast-phase":"do","holdfast-epoch":"1"}');
CREATE TABLE IF NOT EXISTS "holdfast_queue_pending" (
  group_id integer not null,
  log_offset integer not null,
  appended_at_ms integer not null,
  partition_no integer not null,
  primary key (group_id, partition_no, log_offset)
) without rowid;
INSERT INTO holdfast_queue_pending VALUES(34425684985376,2,1798702395440,1);
INSERT INTO holdfast_queue_pending VALUES(34425684985376,3,1798702395440,1);
INSERT INTO holdfast_queue_pending VALUES(34425684985376,0,1798702395440,5);
INSERT INTO holdfast_queue_pending VALUES(34425684985376,1,1798702395440,7);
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
INSERT INTO holdfast_lock VALUES('import',1798702398799000,'[{"holder":"host:15377:21:b77b6c9a-76e5/1","mode":"exclusive","limit":1,"leftMs":5000,"ageMs":0,"behind":0}]',1798702398799,499640);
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
  retention_ms integer,
  failure_retention_ms integer,
  kept_ms integer not null default 0,
  priority integer not null default 0,
  place integer not null default 0,
  id text primary key,
  name text not null,
  kind text not null default 'saga',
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
  urgency integer generated always as (priority * 2 + begun + case
    when cancel = 1 then 10000
    when kind = 'job' and phase = 'compensating' then 20000
    else 0 end) stored,
  state text generated always as (case
    when phase <> 'forward' then phase
    when held_epoch is not null then 'running'
    when events > 0 then 'queued'
    when waits_for = 'retry' then 'retrying'
    when waits_for is not null then 'waiting'
    when begun = 0 and due_at_ms > started_at_ms then 'scheduled'
    else 'queued' end) stored
);
INSERT INTO holdfast_work VALUES(222505823981187,1798702394342,NULL,NULL,NULL,315360000000,NULL,0,0,0,'completed','checkout','saga',NULL,NULL,NULL,'jKfSbg1zaAx6lvfY','"completed"',NULL,NULL,1,0,0,1,0,0,0,0,NULL,NULL,NULL,NULL,NULL,1798702395030,1,'host:15377:16:b77b6c9a-76e5',NULL,1798702398288,'completed',NULL,NULL,'{"at":{"$holdfast":"Date","value":"1970-01-01T00:00:00.000Z"},"cents":{"$holdfast":"bigint","value":"1152921504606846976"},"tags":{"$holdfast":"Set","value":["é"]},"bytes":{"$holdfast":"Uint8Array","value":"AP8="}}',NULL,NULL);
INSERT INTO holdfast_work VALUES(233426170411758,1798702394370,NULL,NULL,NULL,315360000000,NULL,0,0,0,'sleeping','checkout','saga',NULL,NULL,NULL,'vtU38ODCjkEJXXvN','"sleeping"',NULL,NULL,1,0,0,1,0,0,0,0,NULL,NULL,NULL,1798788796665,1798702396693,1798702395030,1,'host:15377:16:b77b6c9a-76e5',NULL,NULL,'forward','timer','[{"for":"timer","name":"wait"}]',NULL,NULL,NULL);
INSERT INTO holdfast_work VALUES(191750796947700,1798702394392,NULL,NULL,NULL,315360000000,NULL,0,0,0,'parent','checkout','saga',NULL,NULL,NULL,'Z9cwxzeiDFobfrmb','"parent"',NULL,NULL,1,0,0,1,0,0,0,0,NULL,NULL,NULL,NULL,1798702397632,1798702395030,1,'host:15377:16:b77b6c9a-76e5',NULL,NULL,'forward','child','[{"for":"child","name":"parent/child"}]',NULL,NULL,NULL);
INSERT INTO holdfast_work VALUES(239970223494688,1798702394395,NULL,NULL,NULL,315360000000,NULL,0,0,0,'waiting','checkout','saga',NULL,NULL,NULL,'Wem_IMAoB8PLYXod','"waiting"',NULL,NULL,1,0,0,1,0,0,0,0,NULL,NULL,NULL,NULL,1798702397633,1798702395030,1,'host:15377:16:b77b6c9a-76e5',NULL,NULL,'forward','signal','[{"for":"signal","name":"approved"}]',NULL,NULL,NULL);
INSERT INTO holdfast_work VALUES(71485738422233,1798702394421,NULL,NULL,NULL,315360000000,NULL,0,0,0,'signalled','checkout','saga',NULL,NULL,NULL,'MVHkhBTzvk0oRRp5','"signalled"',NULL,NULL,1,0,0,1,0,0,0,0,NULL,NULL,NULL,NULL,1798702397633,1798702395030,1,'host:15377:16:b77b6c9a-76e5',NULL,NULL,'forward','signal','[{"for":"signal","name":"approved"}]',NULL,NULL,NULL);
INSERT INTO holdfast_work VALUES(211605309293604,1798702394431,NULL,NULL,NULL,315360000000,NULL,0,0,0,'asking','checkout','saga',NULL,NULL,NULL,'NSsBwZpdteKzNkN8','"asking"',NULL,NULL,1,0,0,1,0,0,0,0,NULL,NULL,NULL,NULL,1798702397801,1798702395030,1,'host:15377:16:b77b6c9a-76e5',NULL,NULL,'forward','reply','[{"for":"reply","name":"cook"}]',NULL,NULL,NULL);
INSERT INTO holdfast_work VALUES(72696449401665,1798702394443,NULL,NULL,NULL,315360000000,NULL,0,0,0,'cancelled','checkout','saga',NULL,NULL,NULL,'Mv01wqzc6cDmFihD','"cancelled"',NULL,NULL,1,0,0,1,0,0,0,0,NULL,NULL,NULL,NULL,1798702397976,1798702395030,1,'host:15377:16:b77b6c9a-76e5',NULL,NULL,'forward','reply','[{"for":"reply","name":"cook"}]',NULL,NULL,NULL);
INSERT INTO holdfast_work VALUES(177325114199568,1798702394453,NULL,NULL,NULL,315360000000,NULL,0,0,0,'retrying','checkout','saga',NULL,NULL,NULL,'h9hbsnjpM2VrNDb-','"retrying"',NULL,NULL,1,0,0,1,0,0,0,0,NULL,NULL,NULL,1798770125943,1798702398225,1798702395030,1,'host:15377:16:b77b6c9a-76e5',NULL,NULL,'forward','retry','[{"for":"retry","name":"charge"}]',NULL,NULL,NULL);
INSERT INTO holdfast_work VALUES(265913616491984,1798702394454,NULL,NULL,NULL,315360000000,NULL,0,0,0,'compensating','checkout','saga',NULL,NULL,NULL,'vrutQc-XKEoNYDf3','"compensating"',NULL,NULL,1,0,0,1,0,0,0,0,NULL,NULL,NULL,1798763893870,1798702398383,1798702395030,1,'host:15377:16:b77b6c9a-76e5',NULL,NULL,'compensating','retry','[{"for":"retry","name":"reserve"}]',NULL,'{"group":"ee5110bacb","headline":"out of stock","name":"Error","message":"out of stock"}',NULL);
INSERT INTO holdfast_work VALUES(93473414468308,1798702394505,NULL,NULL,NULL,315360000000,NULL,0,0,0,'stuck','checkout','saga',NULL,NULL,NULL,'8GKjV9dYpOPYHu5z','"stuck"',NULL,NULL,1,0,0,1,0,0,0,0,NULL,NULL,NULL,NULL,NULL,1798702395030,1,'host:15377:16:b77b6c9a-76e5',NULL,NULL,'stuck',NULL,NULL,NULL,'{"group":"ad87ef1434","headline":"the compensation of step \"reserve\" failed: the service fails","name":"Error","message":"the service fails","during":"the compensation of step \"reserve\"","position":"0","phase":"compensate"}','ad87ef1434');
INSERT INTO holdfast_work VALUES(167524913613666,1798702394507,NULL,NULL,NULL,315360000000,NULL,0,0,0,'delayed','checkout','saga',NULL,NULL,NULL,'JZxj9vS9O1HIWokS','"delayed"',NULL,NULL,1,0,0,0,0,0,0,0,NULL,NULL,NULL,1798788794507,NULL,NULL,0,NULL,NULL,NULL,'forward',NULL,NULL,NULL,NULL,NULL);
INSERT INTO holdfast_work VALUES(269524599271697,1798702394551,NULL,NULL,NULL,NULL,NULL,0,0,0,'bd0da05a-b6ad-48fe-8544-8abece8935b5','index','saga',NULL,NULL,'page','hBSe1SrjMv-5LVbU','"last"',NULL,'debounce',1,0,0,0,0,0,0,0,NULL,NULL,NULL,1798788794554,NULL,NULL,0,NULL,NULL,NULL,'forward',NULL,NULL,NULL,NULL,NULL);
INSERT INTO holdfast_work VALUES(170674032307754,1798702397571,NULL,191750796947700,NULL,315360000000,NULL,0,0,0,'parent/child','child','saga','parent',NULL,NULL,'K-iMpCQsduglOsYk','null',NULL,NULL,1,0,0,1,0,0,0,0,NULL,NULL,NULL,1798788797715,1798702397801,1798702397713,1,'host:15377:16:b77b6c9a-76e5',NULL,NULL,'forward','timer','[{"for":"timer","name":"wait"}]',NULL,NULL,NULL);
INSERT INTO holdfast_work VALUES(20491504042705,1798702399483,NULL,NULL,NULL,315360000000,NULL,0,0,0,'crashed','checkout','saga',NULL,NULL,NULL,'oWISMgFX5keyYUOa','"crashed"',NULL,NULL,1,0,0,1,1,0,0,0,NULL,NULL,NULL,1798702399483,NULL,1798702399483,1,'host:15377:22:b77b6c9a-76e5',1,NULL,'forward',NULL,NULL,NULL,NULL,NULL);
INSERT INTO holdfast_work VALUES(89404850443985,1798702399637,NULL,NULL,NULL,315360000000,NULL,0,0,0,'new','checkout','saga',NULL,NULL,NULL,'CDgtwqxAhKDGwSZg','"new"',NULL,NULL,1,0,0,1,1,0,0,0,NULL,NULL,NULL,1798702399637,NULL,1798702399637,1,'host:15377:22:b77b6c9a-76e5',1,NULL,'forward',NULL,NULL,NULL,NULL,NULL);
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
  lacks_handler smallint not null default 0,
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
INSERT INTO holdfast_work_call VALUES(20491504042705,1798702399484,1,0,0,'0','transaction','reserve',NULL,NULL,0,0,2,1,0,'done','{"at":{"$holdfast":"Date","value":"1970-01-01T00:00:00.000Z"},"cents":{"$holdfast":"bigint","value":"1152921504606846976"},"tags":{"$holdfast":"Set","value":["é"]},"bytes":{"$holdfast":"Uint8Array","value":"AP8="}}',NULL,NULL,NULL,NULL,1798702399523,NULL);
INSERT INTO holdfast_work_call VALUES(20491504042705,1798702399539,2,0,2,'1','step','charge',NULL,NULL,0,0,0,0,0,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO holdfast_work_call VALUES(71485738422233,1798702395111,1,0,0,'0','transaction','reserve',NULL,NULL,0,0,2,1,0,'done','{"at":{"$holdfast":"Date","value":"1970-01-01T00:00:00.000Z"},"cents":{"$holdfast":"bigint","value":"1152921504606846976"},"tags":{"$holdfast":"Set","value":["é"]},"bytes":{"$holdfast":"Uint8Array","value":"AP8="}}',NULL,NULL,NULL,NULL,1798702397502,NULL);
INSERT INTO holdfast_work_call VALUES(71485738422233,1798702397510,2,0,2,'1','step','charge',NULL,NULL,0,0,3,1,0,'done',NULL,NULL,NULL,NULL,NULL,1798702397597,NULL);
INSERT INTO holdfast_work_call VALUES(71485738422233,1798702397598,3,0,3,'2','receive','approved',NULL,NULL,0,0,0,0,0,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO holdfast_work_call VALUES(72696449401665,1798702395111,1,0,0,'0','transaction','reserve',NULL,NULL,0,0,2,1,0,'done','{"at":{"$holdfast":"Date","value":"1970-01-01T00:00:00.000Z"},"cents":{"$holdfast":"bigint","value":"1152921504606846976"},"tags":{"$holdfast":"Set","value":["é"]},"bytes":{"$holdfast":"Uint8Array","value":"AP8="}}',NULL,NULL,NULL,NULL,1798702397833,NULL);
INSERT INTO holdfast_work_call VALUES(72696449401665,1798702397849,2,0,2,'1','step','charge',NULL,NULL,0,0,3,1,0,'done',NULL,NULL,NULL,NULL,NULL,1798702397945,NULL);
INSERT INTO holdfast_work_call VALUES(72696449401665,1798702397946,3,0,3,'2','message','cook',NULL,'Mv01wqzc6cDmFihD',0,0,0,0,0,NULL,'"cancelled"',NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO holdfast_work_call VALUES(93473414468308,1798702398338,3,0,0,'#compensate','compensate','',NULL,NULL,0,0,0,1,0,'done','{"kind":"failed","error":{"group":"ee5110bacb","headline":"out of stock","name":"Error","message":"out of stock"}}',NULL,NULL,NULL,NULL,1798702398338,NULL);
INSERT INTO holdfast_work_call VALUES(93473414468308,1798702395111,1,0,0,'0','transaction','reserve',NULL,NULL,1,0,2,1,0,'done','{"at":{"$holdfast":"Date","value":"1970-01-01T00:00:00.000Z"},"cents":{"$holdfast":"bigint","value":"1152921504606846976"},"tags":{"$holdfast":"Set","value":["é"]},"bytes":{"$holdfast":"Uint8Array","value":"AP8="}}',NULL,'{"group":"ad87ef1434","headline":"the compensation of step \"reserve\" failed: the service fails","name":"Error","message":"the service fails","during":"the compensation of step \"reserve\"","phase":"compensate","sinceMs":1798702398428}','[{"phase":"compensate","beganAtMs":1798702398423,"endedAtMs":1798702398428,"worker":"host:15377:16:b77b6c9a-76e5","number":1,"error":{"name":"Error","headline":"the service fails"}}]',NULL,1798702398114,NULL);
INSERT INTO holdfast_work_call VALUES(93473414468308,1798702398129,2,0,2,'1','step','charge',NULL,NULL,0,0,3,1,0,'done',NULL,NULL,NULL,NULL,NULL,1798702398338,NULL);
INSERT INTO holdfast_work_call VALUES(170674032307754,1798702397715,1,0,0,'0','sleep','wait',NULL,NULL,0,0,0,1,0,'done',NULL,NULL,NULL,NULL,1798788797715,1798702397715,NULL);
INSERT INTO holdfast_work_call VALUES(177325114199568,1798702395111,1,0,0,'0','transaction','reserve',NULL,NULL,0,0,2,1,0,'done','{"at":{"$holdfast":"Date","value":"1970-01-01T00:00:00.000Z"},"cents":{"$holdfast":"bigint","value":"1152921504606846976"},"tags":{"$holdfast":"Set","value":["é"]},"bytes":{"$holdfast":"Uint8Array","value":"AP8="}}',NULL,NULL,NULL,NULL,1798702397869,NULL);
INSERT INTO holdfast_work_call VALUES(177325114199568,1798702397888,2,0,2,'1','step','charge',NULL,NULL,1,1,0,0,0,'failed',NULL,'{"group":"ad87ef1434","headline":"the service fails","name":"Error","message":"the service fails"}','{"group":"ad87ef1434","headline":"step \"charge\" failed: the service fails","name":"Error","message":"the service fails","during":"step \"charge\"","phase":"do","sinceMs":1798702398176}','[{"phase":"do","beganAtMs":1798702398175,"retryAtMs":1798770125943,"endedAtMs":1798702398175,"worker":"host:15377:16:b77b6c9a-76e5","number":1,"error":{"name":"Error","headline":"the service fails"}}]',1798770125943,NULL,NULL);
INSERT INTO holdfast_work_call VALUES(191750796947700,1798702395111,1,0,0,'0','transaction','reserve',NULL,NULL,0,0,2,1,0,'done','{"at":{"$holdfast":"Date","value":"1970-01-01T00:00:00.000Z"},"cents":{"$holdfast":"bigint","value":"1152921504606846976"},"tags":{"$holdfast":"Set","value":["é"]},"bytes":{"$holdfast":"Uint8Array","value":"AP8="}}',NULL,NULL,NULL,NULL,1798702397224,NULL);
INSERT INTO holdfast_work_call VALUES(191750796947700,1798702397250,2,0,2,'1','step','charge',NULL,NULL,0,0,3,1,0,'done',NULL,NULL,NULL,NULL,NULL,1798702397403,NULL);
INSERT INTO holdfast_work_call VALUES(191750796947700,1798702397417,3,0,3,'2','child','child',NULL,'K-iMpCQsduglOsYk',0,0,0,0,0,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO holdfast_work_call VALUES(211605309293604,1798702395111,1,0,0,'0','transaction','reserve',NULL,NULL,0,0,2,1,0,'done','{"at":{"$holdfast":"Date","value":"1970-01-01T00:00:00.000Z"},"cents":{"$holdfast":"bigint","value":"1152921504606846976"},"tags":{"$holdfast":"Set","value":["é"]},"bytes":{"$holdfast":"Uint8Array","value":"AP8="}}',NULL,NULL,NULL,NULL,1798702397634,NULL);
INSERT INTO holdfast_work_call VALUES(211605309293604,1798702397668,2,0,2,'1','step','charge',NULL,NULL,0,0,3,1,0,'done',NULL,NULL,NULL,NULL,NULL,1798702397736,NULL);
INSERT INTO holdfast_work_call VALUES(211605309293604,1798702397765,3,0,3,'2','message','cook',NULL,'NSsBwZpdteKzNkN8',0,0,0,0,0,NULL,'"asking"',NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO holdfast_work_call VALUES(222505823981187,1798702395111,1,0,0,'0','transaction','reserve',NULL,NULL,0,0,2,1,0,'done','{"at":{"$holdfast":"Date","value":"1970-01-01T00:00:00.000Z"},"cents":{"$holdfast":"bigint","value":"1152921504606846976"},"tags":{"$holdfast":"Set","value":["é"]},"bytes":{"$holdfast":"Uint8Array","value":"AP8="}}',NULL,NULL,NULL,NULL,1798702395470,NULL);
INSERT INTO holdfast_work_call VALUES(222505823981187,1798702395518,2,0,2,'1','step','charge',NULL,NULL,0,0,3,1,0,'done',NULL,NULL,NULL,NULL,NULL,1798702395680,NULL);
INSERT INTO holdfast_work_call VALUES(222505823981187,1798702395680,3,0,3,'2','transaction','ship',NULL,NULL,0,0,5,1,0,'done','1',NULL,NULL,NULL,NULL,1798702398252,NULL);
INSERT INTO holdfast_work_call VALUES(233426170411758,1798702395111,1,0,0,'0','transaction','reserve',NULL,NULL,0,0,2,1,0,'done','{"at":{"$holdfast":"Date","value":"1970-01-01T00:00:00.000Z"},"cents":{"$holdfast":"bigint","value":"1152921504606846976"},"tags":{"$holdfast":"Set","value":["é"]},"bytes":{"$holdfast":"Uint8Array","value":"AP8="}}',NULL,NULL,NULL,NULL,1798702396486,NULL);
INSERT INTO holdfast_work_call VALUES(233426170411758,1798702396510,2,0,2,'1','step','charge',NULL,NULL,0,0,3,1,0,'done',NULL,NULL,NULL,NULL,NULL,1798702396665,NULL);
INSERT INTO holdfast_work_call VALUES(233426170411758,1798702396665,3,0,3,'2','sleep','wait',NULL,NULL,0,0,0,1,0,'done',NULL,NULL,NULL,NULL,1798788796665,1798702396665,NULL);
INSERT INTO holdfast_work_call VALUES(239970223494688,1798702395111,1,0,0,'0','transaction','reserve',NULL,NULL,0,0,2,1,0,'done','{"at":{"$holdfast":"Date","value":"1970-01-01T00:00:00.000Z"},"cents":{"$holdfast":"bigint","value":"1152921504606846976"},"tags":{"$holdfast":"Set","value":["é"]},"bytes":{"$holdfast":"Uint8Array","value":"AP8="}}',NULL,NULL,NULL,NULL,1798702397377,NULL);
INSERT INTO holdfast_work_call VALUES(239970223494688,1798702397379,2,0,2,'1','step','charge',NULL,NULL,0,0,3,1,0,'done',NULL,NULL,NULL,NULL,NULL,1798702397597,NULL);
INSERT INTO holdfast_work_call VALUES(239970223494688,1798702397598,3,0,3,'2','receive','approved',NULL,NULL,0,0,0,0,0,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO holdfast_work_call VALUES(265913616491984,1798702398186,3,0,0,'#compensate','compensate','',NULL,NULL,0,0,0,1,0,'done','{"kind":"failed","error":{"group":"ee5110bacb","headline":"out of stock","name":"Error","message":"out of stock"}}',NULL,NULL,NULL,NULL,1798702398186,NULL);
INSERT INTO holdfast_work_call VALUES(265913616491984,1798702395111,1,0,0,'0','transaction','reserve',NULL,NULL,1,1,2,1,0,'done','{"at":{"$holdfast":"Date","value":"1970-01-01T00:00:00.000Z"},"cents":{"$holdfast":"bigint","value":"1152921504606846976"},"tags":{"$holdfast":"Set","value":["é"]},"bytes":{"$holdfast":"Uint8Array","value":"AP8="}}',NULL,'{"group":"ad87ef1434","headline":"the compensation of step \"reserve\" failed: the service fails","name":"Error","message":"the service fails","during":"the compensation of step \"reserve\"","phase":"compensate","sinceMs":1798702398352}','[{"phase":"compensate","beganAtMs":1798702398337,"retryAtMs":1798763893870,"endedAtMs":1798702398351,"worker":"host:15377:16:b77b6c9a-76e5","number":1,"error":{"name":"Error","headline":"the service fails"}}]',1798763893870,1798702398016,NULL);
INSERT INTO holdfast_work_call VALUES(265913616491984,1798702398028,2,0,2,'1','step','charge',NULL,NULL,0,0,3,1,0,'done',NULL,NULL,NULL,NULL,NULL,1798702398185,NULL);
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
INSERT INTO holdfast_work_signal VALUES(1,'signalled',71485738422233,'checkout','approved','ef9c405b-1a5b-43c9-bfce-073c1cfeee24','null',1798702399637,NULL);
INSERT INTO holdfast_work_signal VALUES(2,'cancelled',72696449401665,'checkout','/cancel','a5ce0882-7a25-4387-9c1b-68ce9024d885',NULL,1798702399638,NULL);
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
INSERT INTO holdfast_work_schedule VALUES('report',1798702395004,'0 3 * * *','UTC','report','[{"cron":"0 3 * * *","timezone":"UTC","workName":"report","owner":"host:15377:22:b77b6c9a-76e5","isFunction":true}]',NULL,NULL,1798772400000,NULL,1,0,NULL,NULL,NULL);
CREATE TABLE IF NOT EXISTS "holdfast_work_runner" (
  name text not null,
  owner text not null,
  kind text not null,
  limits text not null default '{}',
  primary key (name, owner)
) without rowid;
INSERT INTO holdfast_work_runner VALUES('checkout','','saga','{"concurrencyPerWorker":100}');
INSERT INTO holdfast_work_runner VALUES('checkout','host:15377:22:b77b6c9a-76e5','saga','{"concurrencyPerWorker":100}');
INSERT INTO holdfast_work_runner VALUES('child','','saga','{"concurrencyPerWorker":100}');
INSERT INTO holdfast_work_runner VALUES('child','host:15377:22:b77b6c9a-76e5','saga','{"concurrencyPerWorker":100}');
INSERT INTO holdfast_work_runner VALUES('index','','saga','{"concurrencyPerWorker":100,"rate":{"limit":1,"perMs":1000}}');
INSERT INTO holdfast_work_runner VALUES('index','host:15377:22:b77b6c9a-76e5','saga','{"concurrencyPerWorker":100,"rate":{"limit":1,"perMs":1000}}');
INSERT INTO holdfast_work_runner VALUES('report','','schedule','{"concurrencyPerWorker":100}');
INSERT INTO holdfast_work_runner VALUES('report','host:15377:22:b77b6c9a-76e5','schedule','{"concurrencyPerWorker":100}');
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
  id text constraint id_has_1_to_380_characters
    check (length(id) between 1 and 380),
  input text constraint input_has_at_most_1_mib check (length(cast(input as blob)) <= 1048576),
  priority integer constraint priority_is_0_to_1000 check (priority between 0 and 1000),
  delay_ms integer constraint delay_is_at_most_10_years check (delay_ms <= 315576000000),
  total_timeout_ms integer constraint total_timeout_is_1_ms_to_10_years
    check (total_timeout_ms between 1 and 315576000000)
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
INSERT INTO holdfast_replica_record VALUES('cart','ada','[["berlin~BEhc2a_E",1798702399605001]]','[["berlin~BEhc2a_E",1798702399605001,{"at":"01a2cb048077-0000-berlin","value":"soup"}]]',0,20686664205384,165850763026781,1798702399608,0);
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
INSERT INTO holdfast_replica_epoch VALUES('66630022-fbdc-473a-b12e-21a6e1bf048f',1);
CREATE TABLE IF NOT EXISTS "holdfast_replica_sum" (
  bucket integer primary key,
  records integer not null,
  digests integer not null
) without rowid;
CREATE TABLE IF NOT EXISTS "holdfast_replica_change" (
  leaf integer not null,
  records integer not null,
  digest integer not null
);
INSERT INTO holdfast_replica_change VALUES(301,1,924018860381);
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
INSERT INTO holdfast_history VALUES(1798702380000,'',4,3,2,3030,NULL,NULL);
INSERT INTO holdfast_history VALUES(1798702380000,'inbox/billing/orders',1,1,1,3030,NULL,NULL);
INSERT INTO holdfast_history VALUES(1798702380000,'inbox/kitchen/tickets',2,0,0,0,NULL,NULL);
INSERT INTO holdfast_history VALUES(1798702380000,'inbox/mail/orders',0,0,0,3030,NULL,NULL);
INSERT INTO holdfast_history VALUES(1798702380000,'work/checkout',1,2,1,0,NULL,NULL);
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
INSERT INTO effect VALUES('asking cook','["replies","asking~230a4xnzfo","cook"]');
INSERT INTO effect VALUES('cancelled cook','["replies","cancelled~proad094x","cook"]');
INSERT INTO effect VALUES('crashed reserve','');
INSERT INTO effect VALUES('given','{"key":"3f7a9d36-3927-8160-afa6-34944abbf052","context":"EtB9RYRIHuKtWhbV.W1siYmVybGlufkJFaGMyYV9FIiwxNzk4NzAyMzk5NjA1MDAxXV0","id":"7825488622542424286","token":"1798702398799000"}');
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
CREATE INDEX "holdfast_outbox_parked_key_queue"
  on "holdfast_outbox_parked" (key_queue, name, sequence);
CREATE INDEX "holdfast_outbox_key_queue_due"
  on "holdfast_outbox_key_queue" (partition_no, name, due_at_ms);
CREATE INDEX "holdfast_dead_letter_source" on "holdfast_dead_letter" (source, failed_at_ms, id);
CREATE INDEX "holdfast_dead_letter_topic" on "holdfast_dead_letter" (topic, failed_at_ms, id);
CREATE INDEX "holdfast_dead_letter_cause" on "holdfast_dead_letter" (topic, cause, failed_at_ms, id);
CREATE INDEX "holdfast_dead_letter_key"
  on "holdfast_dead_letter" (substr(message_key, 1, 200), failed_at_ms, id);
CREATE INDEX "holdfast_dead_letter_retry" on "holdfast_dead_letter" (source, topic, failed_at_ms)
  where retry_requested = 1;
CREATE INDEX "holdfast_dead_letter_in_order" on "holdfast_dead_letter" (source, topic, partition_no)
  where is_overtaken = 0;
CREATE INDEX "holdfast_inbox_attempt_started" on "holdfast_inbox_attempt" (started_at_ms);
CREATE INDEX "holdfast_inbox_parked_key_queue"
  on "holdfast_inbox_parked" (partition_no, scope, topic, key_queue, sequence);
CREATE INDEX "holdfast_inbox_parked_request" on "holdfast_inbox_parked" (scope) where request is not null;
CREATE INDEX "holdfast_queue_topic_swept" on "holdfast_queue_topic" (topic) where first_offset > 0;
CREATE INDEX "holdfast_queue_message_end" on "holdfast_queue_message" (topic, (appended_at_ms + case when (case when json_valid(headers) then headers ->> '$."holdfast-retention"' end) glob '[0-9]*,[0-9]*'
    then cast(substr((case when json_valid(headers) then headers ->> '$."holdfast-retention"' end), instr((case when json_valid(headers) then headers ->> '$."holdfast-retention"' end), ',') + 1) as integer) end))
  where appended_at_ms + case when (case when json_valid(headers) then headers ->> '$."holdfast-retention"' end) glob '[0-9]*,[0-9]*'
    then cast(substr((case when json_valid(headers) then headers ->> '$."holdfast-retention"' end), instr((case when json_valid(headers) then headers ->> '$."holdfast-retention"' end), ',') + 1) as integer) end is not null;
CREATE INDEX "holdfast_two_phase_open" on "holdfast_two_phase" (log, begun_at_ms, id)
  where finished_at_ms is null;
CREATE INDEX "holdfast_two_phase_finished" on "holdfast_two_phase" (log, decision, begun_at_ms, id)
  where finished_at_ms is not null;
CREATE INDEX "holdfast_two_phase_expiry" on "holdfast_two_phase" ((begun_at_ms + retention_ms))
  where decision = 'abort' and finished_at_ms is not null;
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
  where deadline_at_ms is not null and poll_at_ms is not null and urgency < 10000 and (begun = 1 or coalesce(dedup, 'unique') = 'unique');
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
CREATE INDEX "holdfast_work_expiry" on "holdfast_work" ((ended_at_ms + (case
  when cause is not null and failure_retention_ms is not null then failure_retention_ms
  when cause is not null and retention_ms > 2592000000 then retention_ms
  when cause is not null then 2592000000
  when retention_ms is not null then retention_ms
  when kind = 'job' and phase = 'completed' then 86400000
  else 2592000000 end) + kept_ms))
  where ended_at_ms + (case
  when cause is not null and failure_retention_ms is not null then failure_retention_ms
  when cause is not null and retention_ms > 2592000000 then retention_ms
  when cause is not null then 2592000000
  when retention_ms is not null then retention_ms
  when kind = 'job' and phase = 'completed' then 86400000
  else 2592000000 end) + kept_ms is not null;
CREATE UNIQUE INDEX "holdfast_work_dedup" on "holdfast_work" (name, dedup_key, (case when dedup = 'unique' then 0 when dedup = 'debounce' and begun = 0 then 1 end))
  where dedup is not null and ended_at_ms is null;
CREATE INDEX "holdfast_work_signal_order" on "holdfast_work_signal" (incarnation, number);
CREATE INDEX "holdfast_work_signal_unread" on "holdfast_work_signal" (unread_in, number)
  where unread_in is not null;
CREATE INDEX "holdfast_work_schedule_next" on "holdfast_work_schedule" (work_name, next_at_ms)
  where next_at_ms is not null and paused_by is null;
CREATE INDEX "holdfast_work_schedule_kind" on "holdfast_work_schedule" (work_name, name);
CREATE INDEX "holdfast_work_schedule_declared" on "holdfast_work_schedule" (name) where is_declared = 1;
CREATE INDEX "holdfast_work_schedule_tick" on "holdfast_work_schedule" (last_tick_ms);
CREATE INDEX "holdfast_work_runner_owner" on "holdfast_work_runner" (owner);
CREATE INDEX "holdfast_work_rate_window_expiry"
  on "holdfast_work_rate_window" ((window_at_ms + window_ms));
CREATE INDEX "holdfast_work_request_order" on "holdfast_work_request" (name, number);
CREATE INDEX "holdfast_work_request_id" on "holdfast_work_request" ((coalesce(id, request_id)));
CREATE INDEX "holdfast_replica_record_hash" on "holdfast_replica_record" (key_hash, digest);
CREATE INDEX "holdfast_replica_record_changed" on "holdfast_replica_record" (changed_at_ms);
CREATE INDEX "holdfast_replica_record_dead" on "holdfast_replica_record" ((changed_at_ms + retention_ms))
  where dead = 1;
CREATE UNIQUE INDEX "holdfast_replica_member_self" on "holdfast_replica_member" (is_self)
  where is_self = 1;
CREATE INDEX "holdfast_replica_conflict_at" on "holdfast_replica_conflict" (at_ms, id);
CREATE INDEX "holdfast_replica_conflict_of" on "holdfast_replica_conflict" (collection, at_ms, id);
CREATE INDEX "holdfast_replica_conflict_key" on "holdfast_replica_conflict" (record_key, at_ms, id);
CREATE INDEX "holdfast_replica_conflict_expiry" on "holdfast_replica_conflict" ((at_ms + retention_ms));
CREATE INDEX "holdfast_replica_ack_at" on "holdfast_replica_ack" (at_ms);
CREATE TRIGGER "holdfast_replica_count_insert" after insert on "holdfast_replica_record"
  begin insert into "holdfast_replica_change"
    values (new.key_hash >> 36, 1, (new.digest & 1099511627775)); end;
CREATE TRIGGER "holdfast_replica_count_update" after update on "holdfast_replica_record"
  begin insert into "holdfast_replica_change"
    values (old.key_hash >> 36, -1, -(old.digest & 1099511627775)); insert into "holdfast_replica_change"
    values (new.key_hash >> 36, 1, (new.digest & 1099511627775)); end;
CREATE TRIGGER "holdfast_replica_count_delete" after delete on "holdfast_replica_record"
  begin insert into "holdfast_replica_change"
    values (old.key_hash >> 36, -1, -(old.digest & 1099511627775)); end;
CREATE INDEX "holdfast_audit_state" on "holdfast_audit" (state, at_ms, id);
CREATE INDEX "holdfast_history_expiry" on "holdfast_history" (at_ms);
COMMIT;
