PRAGMA foreign_keys=OFF;
BEGIN TRANSACTION;
CREATE TABLE IF NOT EXISTS "holdfast_schema" (id integer primary key,
    version integer not null, readable_from integer not null,
    store_id text not null default (lower(hex(randomblob(16)))));
INSERT INTO holdfast_schema VALUES(1,1,1,'2a6ec2368f70f1974c2e056225e83c50');
CREATE TABLE IF NOT EXISTS "holdfast_lease" (
  scope text not null,
  name text not null,
  owner text not null,
  epoch integer not null,
  until_ms integer not null,
  ttl_ms integer not null default 10000,
  heartbeat text,
  vacated_at_ms integer,
  primary key (scope, name)
) without rowid;
INSERT INTO holdfast_lease VALUES('drained','inbox/billing/orders','drain',1,1798787241950,600000,NULL,NULL);
INSERT INTO holdfast_lease VALUES('drained','inbox/kitchen/tickets','drain',1,1798787241950,600000,NULL,NULL);
INSERT INTO holdfast_lease VALUES('drained','inbox/mail/orders','drain',1,1798787241450,600000,NULL,NULL);
INSERT INTO holdfast_lease VALUES('drained','inbox/sagas/replies','drain',1,1798787241950,600000,NULL,NULL);
INSERT INTO holdfast_lease VALUES('drained','outbox/default','drain',1,1798787241450,600000,NULL,NULL);
INSERT INTO holdfast_lease VALUES('drained','schedule/report','drain',1,1798787241950,600000,NULL,NULL);
INSERT INTO holdfast_lease VALUES('drained','work/checkout','drain',1,1798787241950,600000,NULL,NULL);
INSERT INTO holdfast_lease VALUES('drained','work/child','drain',1,1798787241950,600000,NULL,NULL);
INSERT INTO holdfast_lease VALUES('drained','work/index','drain',1,1798787241950,600000,NULL,NULL);
INSERT INTO holdfast_lease VALUES('drained','work/report','drain',1,1798787241950,600000,NULL,NULL);
INSERT INTO holdfast_lease VALUES('inbox/billing/orders','0','host:20971:24:c11a0412-de70',2,1798787252076,10000,'c4432038-53f1-473e-a3a0-976304d63138',1798787241984);
INSERT INTO holdfast_lease VALUES('inbox/billing/orders','1','host:20971:24:c11a0412-de70',2,1798787252076,10000,'c4432038-53f1-473e-a3a0-976304d63138',1798787241986);
INSERT INTO holdfast_lease VALUES('inbox/billing/orders','2','host:20971:24:c11a0412-de70',2,1798787252076,10000,'c4432038-53f1-473e-a3a0-976304d63138',1798787241986);
INSERT INTO holdfast_lease VALUES('inbox/billing/orders','3','host:20971:24:c11a0412-de70',2,1798787252076,10000,'c4432038-53f1-473e-a3a0-976304d63138',1798787241986);
INSERT INTO holdfast_lease VALUES('inbox/billing/orders','4','host:20971:24:c11a0412-de70',2,1798787252076,10000,'c4432038-53f1-473e-a3a0-976304d63138',1798787241987);
INSERT INTO holdfast_lease VALUES('inbox/billing/orders','5','host:20971:24:c11a0412-de70',2,1798787252076,10000,'c4432038-53f1-473e-a3a0-976304d63138',1798787241987);
INSERT INTO holdfast_lease VALUES('inbox/billing/orders','6','host:20971:24:c11a0412-de70',2,1798787252076,10000,'c4432038-53f1-473e-a3a0-976304d63138',1798787241987);
INSERT INTO holdfast_lease VALUES('inbox/billing/orders','7','host:20971:24:c11a0412-de70',2,1798787252076,10000,'c4432038-53f1-473e-a3a0-976304d63138',1798787241987);
INSERT INTO holdfast_lease VALUES('inbox/billing/orders/members','host:20971:24:c11a0412-de70','host:20971:24:c11a0412-de70',1,1798787252076,10000,'c4432038-53f1-473e-a3a0-976304d63138',NULL);
INSERT INTO holdfast_lease VALUES('inbox/kitchen/tickets','0','host:20971:25:c11a0412-de70',2,1798787252080,10000,NULL,1798787241989);
INSERT INTO holdfast_lease VALUES('inbox/kitchen/tickets','1','host:20971:25:c11a0412-de70',2,1798787252080,10000,NULL,1798787241989);
INSERT INTO holdfast_lease VALUES('inbox/kitchen/tickets','2','host:20971:25:c11a0412-de70',2,1798787252080,10000,NULL,1798787241989);
INSERT INTO holdfast_lease VALUES('inbox/kitchen/tickets','3','host:20971:25:c11a0412-de70',2,1798787252080,10000,NULL,1798787241989);
INSERT INTO holdfast_lease VALUES('inbox/kitchen/tickets','4','host:20971:25:c11a0412-de70',2,1798787252080,10000,NULL,1798787241989);
INSERT INTO holdfast_lease VALUES('inbox/kitchen/tickets','5','host:20971:25:c11a0412-de70',2,1798787252080,10000,NULL,1798787241989);
INSERT INTO holdfast_lease VALUES('inbox/kitchen/tickets','6','host:20971:25:c11a0412-de70',2,1798787252080,10000,NULL,1798787241989);
INSERT INTO holdfast_lease VALUES('inbox/kitchen/tickets','7','host:20971:25:c11a0412-de70',2,1798787252080,10000,NULL,1798787241990);
INSERT INTO holdfast_lease VALUES('inbox/kitchen/tickets/members','host:20971:25:c11a0412-de70','host:20971:25:c11a0412-de70',1,1798787252073,10000,NULL,NULL);
INSERT INTO holdfast_lease VALUES('inbox/mail/orders','0','host:20971:15:c11a0412-de70',1,0,10000,NULL,1798787241464);
INSERT INTO holdfast_lease VALUES('inbox/mail/orders','1','host:20971:15:c11a0412-de70',1,0,10000,NULL,1798787241464);
INSERT INTO holdfast_lease VALUES('inbox/mail/orders','2','host:20971:15:c11a0412-de70',1,0,10000,NULL,1798787241464);
INSERT INTO holdfast_lease VALUES('inbox/mail/orders','3','host:20971:15:c11a0412-de70',1,0,10000,NULL,1798787241464);
INSERT INTO holdfast_lease VALUES('inbox/mail/orders','4','host:20971:15:c11a0412-de70',1,0,10000,NULL,1798787241464);
INSERT INTO holdfast_lease VALUES('inbox/mail/orders','5','host:20971:15:c11a0412-de70',1,0,10000,NULL,1798787241465);
INSERT INTO holdfast_lease VALUES('inbox/mail/orders','6','host:20971:15:c11a0412-de70',1,0,10000,NULL,1798787241465);
INSERT INTO holdfast_lease VALUES('inbox/mail/orders','7','host:20971:15:c11a0412-de70',1,0,10000,NULL,1798787241465);
INSERT INTO holdfast_lease VALUES('inbox/sagas/replies','0','host:20971:26:c11a0412-de70',2,1798787252093,10000,NULL,1798787241991);
INSERT INTO holdfast_lease VALUES('inbox/sagas/replies','1','host:20971:26:c11a0412-de70',2,1798787252093,10000,NULL,1798787241991);
INSERT INTO holdfast_lease VALUES('inbox/sagas/replies','2','host:20971:26:c11a0412-de70',2,1798787252093,10000,NULL,1798787241993);
INSERT INTO holdfast_lease VALUES('inbox/sagas/replies','3','host:20971:26:c11a0412-de70',2,1798787252093,10000,NULL,1798787241993);
INSERT INTO holdfast_lease VALUES('inbox/sagas/replies','4','host:20971:26:c11a0412-de70',2,1798787252093,10000,NULL,1798787241993);
INSERT INTO holdfast_lease VALUES('inbox/sagas/replies','5','host:20971:26:c11a0412-de70',2,1798787252093,10000,NULL,1798787241994);
INSERT INTO holdfast_lease VALUES('inbox/sagas/replies','6','host:20971:26:c11a0412-de70',2,1798787252093,10000,NULL,1798787241994);
INSERT INTO holdfast_lease VALUES('inbox/sagas/replies','7','host:20971:26:c11a0412-de70',2,1798787252093,10000,NULL,1798787241994);
INSERT INTO holdfast_lease VALUES('inbox/sagas/replies/members','host:20971:26:c11a0412-de70','host:20971:26:c11a0412-de70',1,1798787252085,10000,NULL,NULL);
INSERT INTO holdfast_lease VALUES('outbox/default/members','host:20971:23:c11a0412-de70','host:20971:23:c11a0412-de70',1,1798787252045,10000,'c4432038-53f1-473e-a3a0-976304d63138',NULL);
INSERT INTO holdfast_lease VALUES('work-runners/members','host:20971:22:c11a0412-de70','host:20971:22:c11a0412-de70',1,1798787252045,10000,'c4432038-53f1-473e-a3a0-976304d63138',NULL);
CREATE TABLE IF NOT EXISTS "holdfast_heartbeat" (
  id text not null,
  beat integer not null,
  until_ms integer not null,
  ttl_ms integer not null,
  primary key (id, beat)
);
INSERT INTO holdfast_heartbeat VALUES('65c6a1b6-4f13-40b8-b556-4c7aae67e988',1,1798787251400,10000);
INSERT INTO holdfast_heartbeat VALUES('90edb35d-a232-4395-a079-b081d4190121',4,1798787251635,10000);
INSERT INTO holdfast_heartbeat VALUES('c4432038-53f1-473e-a3a0-976304d63138',4,1798787252074,10000);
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
INSERT INTO holdfast_idempotency_record VALUES('inbox/billing','dead','orders',1,NULL,1798787241805,315360000000);
INSERT INTO holdfast_idempotency_record VALUES('inbox/billing','handled','orders',1,NULL,1798787241783,315360000000);
INSERT INTO holdfast_idempotency_record VALUES('inbox/kitchen','asking~2qw8qt653x/cook:do','tickets',1,NULL,1798787241920,604800000);
INSERT INTO holdfast_idempotency_record VALUES('inbox/kitchen','cancelled~tmk259qpf/cook:do','tickets',1,NULL,1798787241935,604800000);
INSERT INTO holdfast_idempotency_record VALUES('once','k','ada',0,'dCNOmK_nSY-12vHzasLXiswzlGT5UHA7jAGYkvmCuQs {"at":{"$holdfast":"Date","value":"1970-01-01T00:00:00.000Z"},"cents":{"$holdfast":"bigint","value":"1152921504606846976"},"tags":{"$holdfast":"Set","value":["é"]},"bytes":{"$holdfast":"Uint8Array","value":"AP8="}}',1798787241471,315360000000);
INSERT INTO holdfast_idempotency_record VALUES('participant/messages','asking~2qw8qt653x','',0,NULL,1798787241921,315360000000);
INSERT INTO holdfast_idempotency_record VALUES('participant/messages','asking~2qw8qt653x','cook/do',0,NULL,1798787241921,315360000000);
INSERT INTO holdfast_idempotency_record VALUES('participant/messages','cancelled~tmk259qpf','',0,NULL,1798787241936,315360000000);
INSERT INTO holdfast_idempotency_record VALUES('participant/messages','cancelled~tmk259qpf','cook/do',0,NULL,1798787241936,315360000000);
CREATE TABLE IF NOT EXISTS "holdfast_fence" (
  resource text primary key,
  token integer not null,
  holder text not null
) without rowid;
INSERT INTO holdfast_fence VALUES('import',1798787242002000,'host:20971:21:c11a0412-de70/1');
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
INSERT INTO holdfast_outbox VALUES(7,'replica',6,0,1798787242215,NULL,'1dcaad97-0eb6-4603-a0ab-16fe993bf81b','replica.default','EtB9RYRIHuKtWhbV','{"v":1,"kind":"change","from":"berlin","at":"01a2d01318d8-0000-berlin","collection":"cart","key":"ada","state":{"context":[["berlin~49tvbapx",1798787242200001]],"alive":[["berlin~49tvbapx",1798787242200001,{"at":"01a2d01318d8-0000-berlin","value":"soup"}]]}}',NULL);
INSERT INTO holdfast_outbox VALUES(8,'default',9,1,1798787242215,NULL,'369a88ba-cca1-4227-9469-63f60afc2688','orders','parked','{"type":"placed","data":{"key":"parked","name":"unsent"}}','{"holdfast-retention":"315360000000,"}');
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
INSERT INTO holdfast_outbox_later VALUES(1,'default',13,1798873641479,1798787241479,'delayed','orders','delayed','{"type":"placed","data":{"key":"delayed","name":"delayed"}}','{"holdfast-retention":"315360000000,"}');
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
INSERT INTO holdfast_dead_letter VALUES('b5a28a40-c11f-415f-bc7a-dfeb8902ce04','inbox/billing',7,1,0,NULL,0,1798787241807,1798787241475,'dead','orders','dead','{"type":"placed","data":{"key":"dead","name":"dead"}}','{"holdfast-retention":"315360000000,"}','no such customer','924c9702de','{"group":"924c9702de","headline":"no such customer","name":"HoldfastError","message":"no such customer","code":"MESSAGE_INVALID","outcome":"not-applied"}');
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
INSERT INTO holdfast_inbox_session VALUES('inbox/billing/orders',0,'host:20971:24:c11a0412-de70');
INSERT INTO holdfast_inbox_session VALUES('inbox/billing/orders',1,'host:20971:24:c11a0412-de70');
INSERT INTO holdfast_inbox_session VALUES('inbox/billing/orders',2,'host:20971:24:c11a0412-de70');
INSERT INTO holdfast_inbox_session VALUES('inbox/billing/orders',3,'host:20971:24:c11a0412-de70');
INSERT INTO holdfast_inbox_session VALUES('inbox/billing/orders',4,'host:20971:24:c11a0412-de70');
INSERT INTO holdfast_inbox_session VALUES('inbox/billing/orders',5,'host:20971:24:c11a0412-de70');
INSERT INTO holdfast_inbox_session VALUES('inbox/billing/orders',6,'host:20971:24:c11a0412-de70');
INSERT INTO holdfast_inbox_session VALUES('inbox/billing/orders',7,'host:20971:24:c11a0412-de70');
INSERT INTO holdfast_inbox_session VALUES('inbox/kitchen/tickets',0,'host:20971:25:c11a0412-de70');
INSERT INTO holdfast_inbox_session VALUES('inbox/kitchen/tickets',1,'host:20971:25:c11a0412-de70');
INSERT INTO holdfast_inbox_session VALUES('inbox/kitchen/tickets',2,'host:20971:25:c11a0412-de70');
INSERT INTO holdfast_inbox_session VALUES('inbox/kitchen/tickets',3,'host:20971:25:c11a0412-de70');
INSERT INTO holdfast_inbox_session VALUES('inbox/kitchen/tickets',4,'host:20971:25:c11a0412-de70');
INSERT INTO holdfast_inbox_session VALUES('inbox/kitchen/tickets',5,'host:20971:25:c11a0412-de70');
INSERT INTO holdfast_inbox_session VALUES('inbox/kitchen/tickets',6,'host:20971:25:c11a0412-de70');
INSERT INTO holdfast_inbox_session VALUES('inbox/kitchen/tickets',7,'host:20971:25:c11a0412-de70');
INSERT INTO holdfast_inbox_session VALUES('inbox/sagas/replies',0,'host:20971:26:c11a0412-de70');
INSERT INTO holdfast_inbox_session VALUES('inbox/sagas/replies',1,'host:20971:26:c11a0412-de70');
INSERT INTO holdfast_inbox_session VALUES('inbox/sagas/replies',2,'host:20971:26:c11a0412-de70');
INSERT INTO holdfast_inbox_session VALUES('inbox/sagas/replies',3,'host:20971:26:c11a0412-de70');
INSERT INTO holdfast_inbox_session VALUES('inbox/sagas/replies',4,'host:20971:26:c11a0412-de70');
INSERT INTO holdfast_inbox_session VALUES('inbox/sagas/replies',5,'host:20971:26:c11a0412-de70');
INSERT INTO holdfast_inbox_session VALUES('inbox/sagas/replies',6,'host:20971:26:c11a0412-de70');
INSERT INTO holdfast_inbox_session VALUES('inbox/sagas/replies',7,'host:20971:26:c11a0412-de70');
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
INSERT INTO holdfast_inbox_parked VALUES('inbox/billing','orders',1,'key parked',1798787241648001,2,1798787241547,1798846685809,'1798787241477','parked','parked','{"holdfast-retention":"315360000000,"}','{"type":"placed","data":{"key":"parked","name":"parked"}}','{"group":"ad87ef1434","headline":"the service fails","name":"Error","message":"the service fails"}',0,0,NULL);
INSERT INTO holdfast_inbox_parked VALUES('inbox/billing','orders',1,'key parked',1798787241648002,1,1798787241547,1798787241787,'1798787241478','behind','parked','{"holdfast-retention":"315360000000,"}','{"type":"placed","data":{"key":"parked","name":"behind"}}',NULL,0,0,NULL);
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
INSERT INTO holdfast_queue_group VALUES(36903673352646,'replies','sagas',8,NULL);
INSERT INTO holdfast_queue_group VALUES(113481234691681,'tickets','kitchen',8,NULL);
INSERT INTO holdfast_queue_group VALUES(127070316319969,'orders','billing',8,NULL);
INSERT INTO holdfast_queue_group VALUES(139366608522215,'orders','mail',8,NULL);
CREATE TABLE IF NOT EXISTS "holdfast_consumer" (
  topic text not null,
  name text not null,
  group_name text not null,
  renames integer not null default 0,
  deployed_at_ms integer,
  removed_at_offset integer,
  takeovers integer not null default 0,
  other_store_mark text,
  rejected_at_ms integer,
  uses_broker smallint not null default 0,
  primary key (topic, name)
);
INSERT INTO holdfast_consumer VALUES('orders','mail','mail',0,NULL,NULL,0,NULL,NULL,0);
INSERT INTO holdfast_consumer VALUES('orders','billing','billing',0,NULL,NULL,0,NULL,NULL,0);
INSERT INTO holdfast_consumer VALUES('tickets','kitchen','kitchen',0,NULL,NULL,0,NULL,NULL,0);
INSERT INTO holdfast_consumer VALUES('replies','sagas','sagas',0,NULL,NULL,0,NULL,NULL,0);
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
  expires_at_ms integer,
  primary key (topic, log_offset)
) without rowid;
INSERT INTO holdfast_queue_message VALUES(0,1798787241473,1798787241547,13,0,'orders','handled','handled','{"type":"placed","data":{"key":"handled","name":"handled"}}','{"holdfast-retention":"315360000000,"}',NULL);
INSERT INTO holdfast_queue_message VALUES(1,1798787241475,1798787241547,7,0,'orders','dead','dead','{"type":"placed","data":{"key":"dead","name":"dead"}}','{"holdfast-retention":"315360000000,"}',NULL);
INSERT INTO holdfast_queue_message VALUES(2,1798787241477,1798787241547,9,0,'orders','parked','parked','{"type":"placed","data":{"key":"parked","name":"parked"}}','{"holdfast-retention":"315360000000,"}',NULL);
INSERT INTO holdfast_queue_message VALUES(3,1798787241478,1798787241547,9,0,'orders','behind','parked','{"type":"placed","data":{"key":"parked","name":"behind"}}','{"holdfast-retention":"315360000000,"}',NULL);
INSERT INTO holdfast_queue_message VALUES(4,1798787241877,1798787241913,11,0,'tickets','asking~2qw8qt653x/cook:do','asking','{"type":"create","data":"asking"}','{"holdfast-reply-topic":"replies","holdfast-saga":"asking~2qw8qt653x","holdfast-step":"cook","holdfast-phase":"do","holdfast-epoch":"1"}',NULL);
INSERT INTO holdfast_queue_message VALUES(5,1798787241877,1798787241913,15,0,'tickets','cancelled~tmk259qpf/cook:do','cancelled','{"type":"create","data":"cancelled"}','{"holdfast-reply-topic":"replies","holdfast-saga":"cancelled~tmk259qpf","holdfast-step":"cook","holdfast-phase":"do","holdfast-epoch":"1"}',NULL);
CREATE TABLE IF NOT EXISTS "holdfast_queue_pending" (
  group_id integer not null,
  log_offset integer not null,
  appended_at_ms integer not null,
  partition_no integer not null,
  primary key (group_id, partition_no, log_offset)
) without rowid;
INSERT INTO holdfast_queue_pending VALUES(139366608522215,2,1798787241547,1);
INSERT INTO holdfast_queue_pending VALUES(139366608522215,3,1798787241547,1);
INSERT INTO holdfast_queue_pending VALUES(139366608522215,0,1798787241547,5);
INSERT INTO holdfast_queue_pending VALUES(139366608522215,1,1798787241547,7);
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
INSERT INTO holdfast_lock VALUES('import',1798787242002000,'[{"holder":"host:20971:21:c11a0412-de70/1","mode":"exclusive","limit":1,"leftMs":5000,"ageMs":0,"behind":0}]',1798787242002,499664);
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
  trace text,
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
INSERT INTO holdfast_work VALUES(86442264576159,1798787241482,NULL,NULL,NULL,315360000000,NULL,0,0,0,'completed','checkout','saga',NULL,NULL,NULL,'jKfSbg1zaAx6lvfY','"completed"',NULL,NULL,NULL,1,0,0,1,0,0,0,0,NULL,NULL,NULL,NULL,NULL,1798787241581,1,'host:20971:16:c11a0412-de70',NULL,1798787241860,'completed',NULL,NULL,'{"at":{"$holdfast":"Date","value":"1970-01-01T00:00:00.000Z"},"cents":{"$holdfast":"bigint","value":"1152921504606846976"},"tags":{"$holdfast":"Set","value":["é"]},"bytes":{"$holdfast":"Uint8Array","value":"AP8="}}',NULL,NULL);
INSERT INTO holdfast_work VALUES(147938334144957,1798787241484,NULL,NULL,NULL,315360000000,NULL,0,0,0,'sleeping','checkout','saga',NULL,NULL,NULL,'vtU38ODCjkEJXXvN','"sleeping"',NULL,NULL,NULL,1,0,0,1,0,0,0,0,NULL,NULL,NULL,1798873641744,1798787241755,1798787241581,1,'host:20971:16:c11a0412-de70',NULL,NULL,'forward','timer','[{"for":"timer","name":"wait"}]',NULL,NULL,NULL);
INSERT INTO holdfast_work VALUES(123280710603542,1798787241485,NULL,NULL,NULL,315360000000,NULL,0,0,0,'parent','checkout','saga',NULL,NULL,NULL,'Z9cwxzeiDFobfrmb','"parent"',NULL,NULL,NULL,1,0,0,1,0,0,0,0,NULL,NULL,NULL,NULL,1798787241866,1798787241581,1,'host:20971:16:c11a0412-de70',NULL,NULL,'forward','child','[{"for":"child","name":"parent/child"}]',NULL,NULL,NULL);
INSERT INTO holdfast_work VALUES(141010717440711,1798787241487,NULL,NULL,NULL,315360000000,NULL,0,0,0,'waiting','checkout','saga',NULL,NULL,NULL,'Wem_IMAoB8PLYXod','"waiting"',NULL,NULL,NULL,1,0,0,1,0,0,0,0,NULL,NULL,NULL,NULL,1798787241866,1798787241581,1,'host:20971:16:c11a0412-de70',NULL,NULL,'forward','signal','[{"for":"signal","name":"approved"}]',NULL,NULL,NULL);
INSERT INTO holdfast_work VALUES(247072674393222,1798787241490,NULL,NULL,NULL,315360000000,NULL,0,0,0,'signalled','checkout','saga',NULL,NULL,NULL,'MVHkhBTzvk0oRRp5','"signalled"',NULL,NULL,NULL,1,0,0,1,0,0,0,0,NULL,NULL,NULL,NULL,1798787241866,1798787241581,1,'host:20971:16:c11a0412-de70',NULL,NULL,'forward','signal','[{"for":"signal","name":"approved"}]',NULL,NULL,NULL);
INSERT INTO holdfast_work VALUES(278995459556445,1798787241492,NULL,NULL,NULL,315360000000,NULL,0,0,0,'asking','checkout','saga',NULL,NULL,NULL,'NSsBwZpdteKzNkN8','"asking"',NULL,NULL,NULL,1,0,0,1,0,0,0,0,NULL,NULL,NULL,NULL,1798787241866,1798787241581,1,'host:20971:16:c11a0412-de70',NULL,NULL,'forward','reply','[{"for":"reply","name":"cook"}]',NULL,NULL,NULL);
INSERT INTO holdfast_work VALUES(83579864358003,1798787241493,NULL,NULL,NULL,315360000000,NULL,0,0,0,'cancelled','checkout','saga',NULL,NULL,NULL,'Mv01wqzc6cDmFihD','"cancelled"',NULL,NULL,NULL,1,0,0,1,0,0,0,0,NULL,NULL,NULL,NULL,1798787241866,1798787241581,1,'host:20971:16:c11a0412-de70',NULL,NULL,'forward','reply','[{"for":"reply","name":"cook"}]',NULL,NULL,NULL);
INSERT INTO holdfast_work VALUES(16018522449436,1798787241494,NULL,NULL,NULL,315360000000,NULL,0,0,0,'retrying','checkout','saga',NULL,NULL,NULL,'h9hbsnjpM2VrNDb-','"retrying"',NULL,NULL,NULL,1,0,0,1,0,0,0,0,NULL,NULL,NULL,1798833484248,1798787241866,1798787241581,1,'host:20971:16:c11a0412-de70',NULL,NULL,'forward','retry','[{"for":"retry","name":"charge"}]',NULL,NULL,NULL);
INSERT INTO holdfast_work VALUES(83562819355542,1798787241497,NULL,NULL,NULL,315360000000,NULL,0,0,0,'compensating','checkout','saga',NULL,NULL,NULL,'vrutQc-XKEoNYDf3','"compensating"',NULL,NULL,NULL,1,0,0,1,0,0,0,0,NULL,NULL,NULL,1798847548517,1798787241896,1798787241581,1,'host:20971:16:c11a0412-de70',NULL,NULL,'compensating','retry','[{"for":"retry","name":"reserve"}]',NULL,'{"group":"ee5110bacb","headline":"out of stock","name":"Error","message":"out of stock"}',NULL);
INSERT INTO holdfast_work VALUES(140492149544679,1798787241499,NULL,NULL,NULL,315360000000,NULL,0,0,0,'stuck','checkout','saga',NULL,NULL,NULL,'8GKjV9dYpOPYHu5z','"stuck"',NULL,NULL,NULL,1,0,0,1,0,0,0,0,NULL,NULL,NULL,NULL,NULL,1798787241581,1,'host:20971:16:c11a0412-de70',NULL,NULL,'stuck',NULL,NULL,NULL,'{"group":"ad87ef1434","headline":"the compensation of step \"reserve\" failed: the service fails","name":"Error","message":"the service fails","during":"the compensation of step \"reserve\"","position":"0","phase":"compensate"}','ad87ef1434');
INSERT INTO holdfast_work VALUES(105230599422026,1798787241501,NULL,NULL,NULL,315360000000,NULL,0,0,0,'delayed','checkout','saga',NULL,NULL,NULL,'JZxj9vS9O1HIWokS','"delayed"',NULL,NULL,NULL,1,0,0,0,0,0,0,0,NULL,NULL,NULL,1798873641501,NULL,NULL,0,NULL,NULL,NULL,'forward',NULL,NULL,NULL,NULL,NULL);
INSERT INTO holdfast_work VALUES(243969815782588,1798787241508,NULL,NULL,NULL,NULL,NULL,0,0,0,'b893b905-12de-4e10-b0c5-840751b4e0d7','index','saga',NULL,NULL,'page','hBSe1SrjMv-5LVbU','"last"',NULL,NULL,'debounce',1,0,0,0,0,0,0,0,NULL,NULL,NULL,1798873641511,NULL,NULL,0,NULL,NULL,NULL,'forward',NULL,NULL,NULL,NULL,NULL);
INSERT INTO holdfast_work VALUES(277121194596746,1798787241838,NULL,123280710603542,NULL,315360000000,NULL,0,0,0,'parent/child','child','saga','parent',NULL,NULL,'K-iMpCQsduglOsYk','null',NULL,NULL,NULL,1,0,0,1,0,0,0,0,NULL,NULL,NULL,1798873641865,1798787241871,1798787241862,1,'host:20971:16:c11a0412-de70',NULL,NULL,'forward','timer','[{"for":"timer","name":"wait"}]',NULL,NULL,NULL);
INSERT INTO holdfast_work VALUES(31163901255352,1798787242173,NULL,NULL,NULL,315360000000,NULL,0,0,0,'crashed','checkout','saga',NULL,NULL,NULL,'oWISMgFX5keyYUOa','"crashed"',NULL,NULL,NULL,1,0,0,1,1,0,0,0,NULL,NULL,NULL,1798787242173,NULL,1798787242173,1,'host:20971:22:c11a0412-de70',1,NULL,'forward',NULL,NULL,NULL,NULL,NULL);
INSERT INTO holdfast_work VALUES(167515109280771,1798787242209,NULL,NULL,NULL,315360000000,NULL,0,0,0,'new','checkout','saga',NULL,NULL,NULL,'CDgtwqxAhKDGwSZg','"new"',NULL,NULL,NULL,1,0,0,1,1,0,0,0,NULL,NULL,NULL,1798787242209,NULL,1798787242209,1,'host:20971:22:c11a0412-de70',1,NULL,'forward',NULL,NULL,NULL,NULL,NULL);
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
INSERT INTO holdfast_work_call VALUES(16018522449436,1798787241592,1,0,0,'0','transaction','reserve',NULL,NULL,0,0,2,1,0,'done','{"at":{"$holdfast":"Date","value":"1970-01-01T00:00:00.000Z"},"cents":{"$holdfast":"bigint","value":"1152921504606846976"},"tags":{"$holdfast":"Set","value":["é"]},"bytes":{"$holdfast":"Uint8Array","value":"AP8="}}',NULL,NULL,NULL,NULL,1798787241814,NULL);
INSERT INTO holdfast_work_call VALUES(16018522449436,1798787241818,2,0,2,'1','step','charge',NULL,NULL,1,1,0,0,0,'failed',NULL,'{"group":"ad87ef1434","headline":"the service fails","name":"Error","message":"the service fails"}','{"group":"ad87ef1434","headline":"step \"charge\" failed: the service fails","name":"Error","message":"the service fails","during":"step \"charge\"","phase":"do","sinceMs":1798787241846}','[{"phase":"do","beganAtMs":1798787241844,"retryAtMs":1798833484248,"endedAtMs":1798787241846,"worker":"host:20971:16:c11a0412-de70","number":1,"error":{"name":"Error","headline":"the service fails"}}]',1798833484248,NULL,NULL);
INSERT INTO holdfast_work_call VALUES(31163901255352,1798787242178,1,0,0,'0','transaction','reserve',NULL,NULL,0,0,2,1,0,'done','{"at":{"$holdfast":"Date","value":"1970-01-01T00:00:00.000Z"},"cents":{"$holdfast":"bigint","value":"1152921504606846976"},"tags":{"$holdfast":"Set","value":["é"]},"bytes":{"$holdfast":"Uint8Array","value":"AP8="}}',NULL,NULL,NULL,NULL,1798787242184,NULL);
INSERT INTO holdfast_work_call VALUES(31163901255352,1798787242185,2,0,2,'1','step','charge',NULL,NULL,0,0,0,0,0,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO holdfast_work_call VALUES(83562819355542,1798787241851,3,0,0,'#compensate','compensate','',NULL,NULL,0,0,0,1,0,'done','{"kind":"failed","error":{"group":"ee5110bacb","headline":"out of stock","name":"Error","message":"out of stock"}}',NULL,NULL,NULL,NULL,1798787241851,NULL);
INSERT INTO holdfast_work_call VALUES(83562819355542,1798787241592,1,0,0,'0','transaction','reserve',NULL,NULL,1,1,2,1,0,'done','{"at":{"$holdfast":"Date","value":"1970-01-01T00:00:00.000Z"},"cents":{"$holdfast":"bigint","value":"1152921504606846976"},"tags":{"$holdfast":"Set","value":["é"]},"bytes":{"$holdfast":"Uint8Array","value":"AP8="}}',NULL,'{"group":"ad87ef1434","headline":"the compensation of step \"reserve\" failed: the service fails","name":"Error","message":"the service fails","during":"the compensation of step \"reserve\"","phase":"compensate","sinceMs":1798787241885}','[{"phase":"compensate","beganAtMs":1798787241881,"retryAtMs":1798847548517,"endedAtMs":1798787241884,"worker":"host:20971:16:c11a0412-de70","number":1,"error":{"name":"Error","headline":"the service fails"}}]',1798847548517,1798787241820,NULL);
INSERT INTO holdfast_work_call VALUES(83562819355542,1798787241824,2,0,2,'1','step','charge',NULL,NULL,0,0,3,1,0,'done',NULL,NULL,NULL,NULL,NULL,1798787241847,NULL);
INSERT INTO holdfast_work_call VALUES(83579864358003,1798787241592,1,0,0,'0','transaction','reserve',NULL,NULL,0,0,2,1,0,'done','{"at":{"$holdfast":"Date","value":"1970-01-01T00:00:00.000Z"},"cents":{"$holdfast":"bigint","value":"1152921504606846976"},"tags":{"$holdfast":"Set","value":["é"]},"bytes":{"$holdfast":"Uint8Array","value":"AP8="}}',NULL,NULL,NULL,NULL,1798787241810,NULL);
INSERT INTO holdfast_work_call VALUES(83579864358003,1798787241814,2,0,2,'1','step','charge',NULL,NULL,0,0,3,1,0,'done',NULL,NULL,NULL,NULL,NULL,1798787241847,NULL);
INSERT INTO holdfast_work_call VALUES(83579864358003,1798787241852,3,0,3,'2','message','cook',NULL,'Mv01wqzc6cDmFihD',0,0,0,0,0,NULL,'"cancelled"',NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO holdfast_work_call VALUES(86442264576159,1798787241592,1,0,0,'0','transaction','reserve',NULL,NULL,0,0,2,1,0,'done','{"at":{"$holdfast":"Date","value":"1970-01-01T00:00:00.000Z"},"cents":{"$holdfast":"bigint","value":"1152921504606846976"},"tags":{"$holdfast":"Set","value":["é"]},"bytes":{"$holdfast":"Uint8Array","value":"AP8="}}',NULL,NULL,NULL,NULL,1798787241623,NULL);
INSERT INTO holdfast_work_call VALUES(86442264576159,1798787241628,2,0,2,'1','step','charge',NULL,NULL,0,0,3,1,0,'done',NULL,NULL,NULL,NULL,NULL,1798787241743,NULL);
INSERT INTO holdfast_work_call VALUES(86442264576159,1798787241745,3,0,3,'2','transaction','ship',NULL,NULL,0,0,5,1,0,'done','1',NULL,NULL,NULL,NULL,1798787241857,NULL);
INSERT INTO holdfast_work_call VALUES(123280710603542,1798787241592,1,0,0,'0','transaction','reserve',NULL,NULL,0,0,2,1,0,'done','{"at":{"$holdfast":"Date","value":"1970-01-01T00:00:00.000Z"},"cents":{"$holdfast":"bigint","value":"1152921504606846976"},"tags":{"$holdfast":"Set","value":["é"]},"bytes":{"$holdfast":"Uint8Array","value":"AP8="}}',NULL,NULL,NULL,NULL,1798787241719,NULL);
INSERT INTO holdfast_work_call VALUES(123280710603542,1798787241722,2,0,2,'1','step','charge',NULL,NULL,0,0,3,1,0,'done',NULL,NULL,NULL,NULL,NULL,1798787241743,NULL);
INSERT INTO holdfast_work_call VALUES(123280710603542,1798787241745,3,0,3,'2','child','child',NULL,'K-iMpCQsduglOsYk',0,0,0,0,0,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO holdfast_work_call VALUES(140492149544679,1798787241852,3,0,0,'#compensate','compensate','',NULL,NULL,0,0,0,1,0,'done','{"kind":"failed","error":{"group":"ee5110bacb","headline":"out of stock","name":"Error","message":"out of stock"}}',NULL,NULL,NULL,NULL,1798787241852,NULL);
INSERT INTO holdfast_work_call VALUES(140492149544679,1798787241592,1,0,0,'0','transaction','reserve',NULL,NULL,1,0,2,1,0,'done','{"at":{"$holdfast":"Date","value":"1970-01-01T00:00:00.000Z"},"cents":{"$holdfast":"bigint","value":"1152921504606846976"},"tags":{"$holdfast":"Set","value":["é"]},"bytes":{"$holdfast":"Uint8Array","value":"AP8="}}',NULL,'{"group":"ad87ef1434","headline":"the compensation of step \"reserve\" failed: the service fails","name":"Error","message":"the service fails","during":"the compensation of step \"reserve\"","phase":"compensate","sinceMs":1798787241886}','[{"phase":"compensate","beganAtMs":1798787241881,"endedAtMs":1798787241886,"worker":"host:20971:16:c11a0412-de70","number":1,"error":{"name":"Error","headline":"the service fails"}}]',NULL,1798787241828,NULL);
INSERT INTO holdfast_work_call VALUES(140492149544679,1798787241830,2,0,2,'1','step','charge',NULL,NULL,0,0,3,1,0,'done',NULL,NULL,NULL,NULL,NULL,1798787241847,NULL);
INSERT INTO holdfast_work_call VALUES(141010717440711,1798787241592,1,0,0,'0','transaction','reserve',NULL,NULL,0,0,2,1,0,'done','{"at":{"$holdfast":"Date","value":"1970-01-01T00:00:00.000Z"},"cents":{"$holdfast":"bigint","value":"1152921504606846976"},"tags":{"$holdfast":"Set","value":["é"]},"bytes":{"$holdfast":"Uint8Array","value":"AP8="}}',NULL,NULL,NULL,NULL,1798787241775,NULL);
INSERT INTO holdfast_work_call VALUES(141010717440711,1798787241778,2,0,2,'1','step','charge',NULL,NULL,0,0,3,1,0,'done',NULL,NULL,NULL,NULL,NULL,1798787241847,NULL);
INSERT INTO holdfast_work_call VALUES(141010717440711,1798787241849,3,0,3,'2','receive','approved',NULL,NULL,0,0,0,0,0,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO holdfast_work_call VALUES(147938334144957,1798787241592,1,0,0,'0','transaction','reserve',NULL,NULL,0,0,2,1,0,'done','{"at":{"$holdfast":"Date","value":"1970-01-01T00:00:00.000Z"},"cents":{"$holdfast":"bigint","value":"1152921504606846976"},"tags":{"$holdfast":"Set","value":["é"]},"bytes":{"$holdfast":"Uint8Array","value":"AP8="}}',NULL,NULL,NULL,NULL,1798787241666,NULL);
INSERT INTO holdfast_work_call VALUES(147938334144957,1798787241669,2,0,2,'1','step','charge',NULL,NULL,0,0,3,1,0,'done',NULL,NULL,NULL,NULL,NULL,1798787241743,NULL);
INSERT INTO holdfast_work_call VALUES(147938334144957,1798787241744,3,0,3,'2','sleep','wait',NULL,NULL,0,0,0,1,0,'done',NULL,NULL,NULL,NULL,1798873641744,1798787241744,NULL);
INSERT INTO holdfast_work_call VALUES(247072674393222,1798787241592,1,0,0,'0','transaction','reserve',NULL,NULL,0,0,2,1,0,'done','{"at":{"$holdfast":"Date","value":"1970-01-01T00:00:00.000Z"},"cents":{"$holdfast":"bigint","value":"1152921504606846976"},"tags":{"$holdfast":"Set","value":["é"]},"bytes":{"$holdfast":"Uint8Array","value":"AP8="}}',NULL,NULL,NULL,NULL,1798787241792,NULL);
INSERT INTO holdfast_work_call VALUES(247072674393222,1798787241795,2,0,2,'1','step','charge',NULL,NULL,0,0,3,1,0,'done',NULL,NULL,NULL,NULL,NULL,1798787241847,NULL);
INSERT INTO holdfast_work_call VALUES(247072674393222,1798787241849,3,0,3,'2','receive','approved',NULL,NULL,0,0,0,0,0,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO holdfast_work_call VALUES(277121194596746,1798787241865,1,0,0,'0','sleep','wait',NULL,NULL,0,0,0,1,0,'done',NULL,NULL,NULL,NULL,1798873641865,1798787241865,NULL);
INSERT INTO holdfast_work_call VALUES(278995459556445,1798787241592,1,0,0,'0','transaction','reserve',NULL,NULL,0,0,2,1,0,'done','{"at":{"$holdfast":"Date","value":"1970-01-01T00:00:00.000Z"},"cents":{"$holdfast":"bigint","value":"1152921504606846976"},"tags":{"$holdfast":"Set","value":["é"]},"bytes":{"$holdfast":"Uint8Array","value":"AP8="}}',NULL,NULL,NULL,NULL,1798787241801,NULL);
INSERT INTO holdfast_work_call VALUES(278995459556445,1798787241805,2,0,2,'1','step','charge',NULL,NULL,0,0,3,1,0,'done',NULL,NULL,NULL,NULL,NULL,1798787241847,NULL);
INSERT INTO holdfast_work_call VALUES(278995459556445,1798787241852,3,0,3,'2','message','cook',NULL,'NSsBwZpdteKzNkN8',0,0,0,0,0,NULL,'"asking"',NULL,NULL,NULL,NULL,NULL,NULL);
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
INSERT INTO holdfast_work_signal VALUES(1,'signalled',247072674393222,'checkout','approved','f06c132e-fd42-41e0-be3d-5db631ea0987','null',1798787242210,NULL);
INSERT INTO holdfast_work_signal VALUES(2,'cancelled',83579864358003,'checkout','/cancel','28eef125-d728-4b8f-8fb7-9b1e08df94b5',NULL,1798787242212,NULL);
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
INSERT INTO holdfast_work_schedule VALUES('report',1798787241572,'0 3 * * *','UTC','report','[{"cron":"0 3 * * *","timezone":"UTC","workName":"report","owner":"host:20971:22:c11a0412-de70","isFunction":true}]',NULL,NULL,1798858800000,NULL,1,0,NULL,NULL,NULL);
CREATE TABLE IF NOT EXISTS "holdfast_work_runner" (
  name text not null,
  owner text not null,
  kind text not null,
  limits text not null default '{}',
  primary key (name, owner)
) without rowid;
INSERT INTO holdfast_work_runner VALUES('checkout','','saga','{"concurrencyPerWorker":100}');
INSERT INTO holdfast_work_runner VALUES('checkout','host:20971:22:c11a0412-de70','saga','{"concurrencyPerWorker":100}');
INSERT INTO holdfast_work_runner VALUES('child','','saga','{"concurrencyPerWorker":100}');
INSERT INTO holdfast_work_runner VALUES('child','host:20971:22:c11a0412-de70','saga','{"concurrencyPerWorker":100}');
INSERT INTO holdfast_work_runner VALUES('index','','saga','{"concurrencyPerWorker":100,"rate":{"limit":1,"perMs":1000}}');
INSERT INTO holdfast_work_runner VALUES('index','host:20971:22:c11a0412-de70','saga','{"concurrencyPerWorker":100,"rate":{"limit":1,"perMs":1000}}');
INSERT INTO holdfast_work_runner VALUES('report','','schedule','{"concurrencyPerWorker":100}');
INSERT INTO holdfast_work_runner VALUES('report','host:20971:22:c11a0412-de70','schedule','{"concurrencyPerWorker":100}');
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
  trace text,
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
INSERT INTO holdfast_replica_record VALUES('cart','ada','[["berlin~49tvbapx",1798787242200001]]','[["berlin~49tvbapx",1798787242200001,{"at":"01a2d01318d8-0000-berlin","value":"soup"}]]',0,20686664205384,104564190279253,1798787242205,0);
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
INSERT INTO holdfast_replica_epoch VALUES('296dd2ee-6a21-4a28-8be0-1a137060406e',1);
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
INSERT INTO holdfast_replica_change VALUES(301,1,110585640533);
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
INSERT INTO holdfast_history VALUES(1798787220000,'',4,3,2,401,NULL,NULL);
INSERT INTO holdfast_history VALUES(1798787220000,'inbox/billing/orders',1,1,1,401,NULL,NULL);
INSERT INTO holdfast_history VALUES(1798787220000,'inbox/kitchen/tickets',2,0,0,0,NULL,NULL);
INSERT INTO holdfast_history VALUES(1798787220000,'inbox/mail/orders',0,0,0,401,NULL,NULL);
INSERT INTO holdfast_history VALUES(1798787220000,'work/checkout',1,2,1,0,NULL,NULL);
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
INSERT INTO effect VALUES('asking cook','["replies","asking~2qw8qt653x","cook"]');
INSERT INTO effect VALUES('cancelled cook','["replies","cancelled~tmk259qpf","cook"]');
INSERT INTO effect VALUES('crashed reserve','');
INSERT INTO effect VALUES('given','{"key":"a6e65c40-ecef-8fbe-8af9-e4df1fdf2cd2","context":"EtB9RYRIHuKtWhbV.W1siYmVybGlufjQ5dHZiYXB4IiwxNzk4Nzg3MjQyMjAwMDAxXV0","id":"7825488622542424286","token":"1798787242002000"}');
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
CREATE INDEX "holdfast_queue_message_end" on "holdfast_queue_message" (topic, expires_at_ms)
  where expires_at_ms is not null;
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
