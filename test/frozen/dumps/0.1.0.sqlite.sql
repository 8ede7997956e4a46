PRAGMA foreign_keys=OFF;
BEGIN TRANSACTION;
CREATE TABLE IF NOT EXISTS "holdfast_schema" (id integer primary key, version integer not null, readable_from integer not null);
INSERT INTO holdfast_schema VALUES(1,1,1);
CREATE TABLE IF NOT EXISTS "holdfast_lease" (scope text not null, name text not null, owner text not null, epoch integer not null, until_ms integer not null, ttl_ms integer not null default 10000, heartbeat text, primary key (scope, name)) without rowid;
INSERT INTO holdfast_lease VALUES('drained','inbox/billing/orders','drain',1,1798477637927,600000,NULL);
INSERT INTO holdfast_lease VALUES('drained','inbox/kitchen/tickets','drain',1,1798477637927,600000,NULL);
INSERT INTO holdfast_lease VALUES('drained','inbox/mail/orders','drain',1,1798477636987,600000,NULL);
INSERT INTO holdfast_lease VALUES('drained','inbox/sagas/replies','drain',1,1798477637927,600000,NULL);
INSERT INTO holdfast_lease VALUES('drained','outbox/default','drain',1,1798477636987,600000,NULL);
INSERT INTO holdfast_lease VALUES('drained','saga/checkout','drain',1,1798477637927,600000,NULL);
INSERT INTO holdfast_lease VALUES('drained','saga/child','drain',1,1798477637927,600000,NULL);
INSERT INTO holdfast_lease VALUES('drained','saga/index','drain',1,1798477637927,600000,NULL);
INSERT INTO holdfast_lease VALUES('drained','saga/report','drain',1,1798477637927,600000,NULL);
INSERT INTO holdfast_lease VALUES('drained','schedule/report','drain',1,1798477637927,600000,NULL);
INSERT INTO holdfast_lease VALUES('inbox/billing/orders','0','host:10313:24:936fb48c-1b80',2,1798477648236,10000,NULL);
INSERT INTO holdfast_lease VALUES('inbox/billing/orders','1','host:10313:24:936fb48c-1b80',2,1798477648236,10000,NULL);
INSERT INTO holdfast_lease VALUES('inbox/billing/orders','2','host:10313:24:936fb48c-1b80',2,1798477648236,10000,NULL);
INSERT INTO holdfast_lease VALUES('inbox/billing/orders','3','host:10313:24:936fb48c-1b80',2,1798477648236,10000,NULL);
INSERT INTO holdfast_lease VALUES('inbox/billing/orders','4','host:10313:24:936fb48c-1b80',2,1798477648236,10000,NULL);
INSERT INTO holdfast_lease VALUES('inbox/billing/orders','5','host:10313:24:936fb48c-1b80',2,1798477648236,10000,NULL);
INSERT INTO holdfast_lease VALUES('inbox/billing/orders','6','host:10313:24:936fb48c-1b80',2,1798477648236,10000,NULL);
INSERT INTO holdfast_lease VALUES('inbox/billing/orders','7','host:10313:24:936fb48c-1b80',2,1798477648236,10000,NULL);
INSERT INTO holdfast_lease VALUES('inbox/billing/orders/members','host:10313:24:936fb48c-1b80','host:10313:24:936fb48c-1b80',1,1798477648220,10000,NULL);
INSERT INTO holdfast_lease VALUES('inbox/kitchen/tickets','0','host:10313:25:936fb48c-1b80',2,1798477648268,10000,NULL);
INSERT INTO holdfast_lease VALUES('inbox/kitchen/tickets','1','host:10313:25:936fb48c-1b80',2,1798477648268,10000,NULL);
INSERT INTO holdfast_lease VALUES('inbox/kitchen/tickets','2','host:10313:25:936fb48c-1b80',2,1798477648268,10000,NULL);
INSERT INTO holdfast_lease VALUES('inbox/kitchen/tickets','3','host:10313:25:936fb48c-1b80',2,1798477648268,10000,NULL);
INSERT INTO holdfast_lease VALUES('inbox/kitchen/tickets','4','host:10313:25:936fb48c-1b80',2,1798477648268,10000,NULL);
INSERT INTO holdfast_lease VALUES('inbox/kitchen/tickets','5','host:10313:25:936fb48c-1b80',2,1798477648268,10000,NULL);
INSERT INTO holdfast_lease VALUES('inbox/kitchen/tickets','6','host:10313:25:936fb48c-1b80',2,1798477648268,10000,NULL);
INSERT INTO holdfast_lease VALUES('inbox/kitchen/tickets','7','host:10313:25:936fb48c-1b80',2,1798477648268,10000,NULL);
INSERT INTO holdfast_lease VALUES('inbox/kitchen/tickets/members','host:10313:25:936fb48c-1b80','host:10313:25:936fb48c-1b80',1,1798477648234,10000,NULL);
INSERT INTO holdfast_lease VALUES('inbox/mail/orders','0','host:10313:15:936fb48c-1b80',1,0,10000,NULL);
INSERT INTO holdfast_lease VALUES('inbox/mail/orders','1','host:10313:15:936fb48c-1b80',1,0,10000,NULL);
INSERT INTO holdfast_lease VALUES('inbox/mail/orders','2','host:10313:15:936fb48c-1b80',1,0,10000,NULL);
INSERT INTO holdfast_lease VALUES('inbox/mail/orders','3','host:10313:15:936fb48c-1b80',1,0,10000,NULL);
INSERT INTO holdfast_lease VALUES('inbox/mail/orders','4','host:10313:15:936fb48c-1b80',1,0,10000,NULL);
INSERT INTO holdfast_lease VALUES('inbox/mail/orders','5','host:10313:15:936fb48c-1b80',1,0,10000,NULL);
INSERT INTO holdfast_lease VALUES('inbox/mail/orders','6','host:10313:15:936fb48c-1b80',1,0,10000,NULL);
INSERT INTO holdfast_lease VALUES('inbox/mail/orders','7','host:10313:15:936fb48c-1b80',1,0,10000,NULL);
INSERT INTO holdfast_lease VALUES('inbox/sagas/replies','0','host:10313:26:936fb48c-1b80',2,1798477648273,10000,NULL);
INSERT INTO holdfast_lease VALUES('inbox/sagas/replies','1','host:10313:26:936fb48c-1b80',2,1798477648273,10000,NULL);
INSERT INTO holdfast_lease VALUES('inbox/sagas/replies','2','host:10313:26:936fb48c-1b80',2,1798477648273,10000,NULL);
INSERT INTO holdfast_lease VALUES('inbox/sagas/replies','3','host:10313:26:936fb48c-1b80',2,1798477648273,10000,NULL);
INSERT INTO holdfast_lease VALUES('inbox/sagas/replies','4','host:10313:26:936fb48c-1b80',2,1798477648273,10000,NULL);
INSERT INTO holdfast_lease VALUES('inbox/sagas/replies','5','host:10313:26:936fb48c-1b80',2,1798477648273,10000,NULL);
INSERT INTO holdfast_lease VALUES('inbox/sagas/replies','6','host:10313:26:936fb48c-1b80',2,1798477648273,10000,NULL);
INSERT INTO holdfast_lease VALUES('inbox/sagas/replies','7','host:10313:26:936fb48c-1b80',2,1798477648273,10000,NULL);
INSERT INTO holdfast_lease VALUES('inbox/sagas/replies/members','host:10313:26:936fb48c-1b80','host:10313:26:936fb48c-1b80',1,1798477648235,10000,NULL);
INSERT INTO holdfast_lease VALUES('outbox/default/members','host:10313:23:936fb48c-1b80','host:10313:23:936fb48c-1b80',1,1798477648214,10000,NULL);
INSERT INTO holdfast_lease VALUES('saga-runners/members','host:10313:22:936fb48c-1b80','host:10313:22:936fb48c-1b80',1,1798477648215,10000,'e9964243-55b8-4d77-8d84-8f683a2841d4');
CREATE TABLE IF NOT EXISTS "holdfast_heartbeat" (id text not null, beat integer not null, until_ms integer not null, ttl_ms integer not null, primary key (id, beat));
INSERT INTO holdfast_heartbeat VALUES('5e0f1d8c-a9f1-455e-a9bc-dec728aaffcd',1,1798477646869,10000);
INSERT INTO holdfast_heartbeat VALUES('b10e3fcc-6109-489a-b1f7-983cb77c24d0',4,1798477647236,10000);
INSERT INTO holdfast_heartbeat VALUES('e9964243-55b8-4d77-8d84-8f683a2841d4',4,1798477648215,10000);
CREATE TABLE IF NOT EXISTS "holdfast_idempotency_record" (scope text not null, id text not null, phase text not null, epoch integer not null, result text, recorded_at_ms integer not null, retention_ms integer not null default 604800000, primary key (scope, id, phase)) without rowid;
INSERT INTO holdfast_idempotency_record VALUES('inbox/billing','dead','orders',1,NULL,1798477637633,315360000000);
INSERT INTO holdfast_idempotency_record VALUES('inbox/billing','handled','orders',1,NULL,1798477637615,315360000000);
INSERT INTO holdfast_idempotency_record VALUES('inbox/kitchen','asking~jo1qlndbi/cook:do','tickets',1,NULL,1798477637851,604800000);
INSERT INTO holdfast_idempotency_record VALUES('inbox/kitchen','cancelled~1hqqe1xy9g/cook:do','tickets',1,NULL,1798477637858,604800000);
INSERT INTO holdfast_idempotency_record VALUES('once','k','ada',0,'dCNOmK_nSY-12vHzasLXiswzlGT5UHA7jAGYkvmCuQs {"at":{"$holdfast":"Date","value":"1970-01-01T00:00:00.000Z"},"cents":{"$holdfast":"bigint","value":"1152921504606846976"},"tags":{"$holdfast":"Set","value":["é"]},"bytes":{"$holdfast":"Uint8Array","value":"AP8="}}',1798477637061,315360000000);
INSERT INTO holdfast_idempotency_record VALUES('participant/messages','asking~jo1qlndbi','',0,NULL,1798477637857,315360000000);
INSERT INTO holdfast_idempotency_record VALUES('participant/messages','asking~jo1qlndbi','cook/do',0,NULL,1798477637857,315360000000);
INSERT INTO holdfast_idempotency_record VALUES('participant/messages','cancelled~1hqqe1xy9g','',0,NULL,1798477637860,315360000000);
INSERT INTO holdfast_idempotency_record VALUES('participant/messages','cancelled~1hqqe1xy9g','cook/do',0,NULL,1798477637860,315360000000);
CREATE TABLE IF NOT EXISTS "holdfast_fence" (resource text primary key, token integer not null, holder text not null) without rowid;
INSERT INTO holdfast_fence VALUES('import',1798477638086000,'host:10313:21:936fb48c-1b80/1');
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
INSERT INTO holdfast_outbox VALUES(7,'replica',6,0,1798477638510,NULL,'e642f3e1-e066-4996-a71d-34b6d84ce3af','replica.default','EtB9RYRIHuKtWhbV','{"v":1,"kind":"change","from":"berlin","at":"01a2bd9eeb58-0000-berlin","collection":"cart","key":"ada","state":{"context":[["berlin",1798477638487001]],"alive":[["berlin",1798477638487001,{"at":"01a2bd9eeb58-0000-berlin","value":"soup"}]]}}',NULL);
INSERT INTO holdfast_outbox VALUES(8,'default',9,1,1798477638510,NULL,'0e11bb12-a470-41e3-a34b-73213726789e','orders','parked','{"type":"placed","data":{"key":"parked","name":"unsent"}}','{"holdfast-retention":"315360000000,"}');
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
INSERT INTO holdfast_outbox_later VALUES(1,'default',13,1798564037075,1798477637075,'delayed','orders','delayed','{"type":"placed","data":{"key":"delayed","name":"delayed"}}','{"holdfast-retention":"315360000000,"}');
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
INSERT INTO holdfast_dead_letter VALUES('d2a038ea-08f0-452f-a83e-ee50d3ab360c','inbox/billing',7,1,0,NULL,0,1798477637648,1798477637063,'dead','orders','dead','{"type":"placed","data":{"key":"dead","name":"dead"}}','{"holdfast-retention":"315360000000,"}','no such customer','924c9702de','{"group":"924c9702de","headline":"no such customer","name":"HoldfastError","message":"no such customer","code":"MESSAGE_INVALID","outcome":"not-applied"}');
CREATE TABLE IF NOT EXISTS "holdfast_inbox_attempt" (scope text not null, id text not null, phase text not null, attempts integer not null, started_at_ms integer not null, primary key (scope, id, phase)) without rowid;
CREATE TABLE IF NOT EXISTS "holdfast_inbox_session" (scope text not null, partition_no integer not null, owner text not null, primary key (scope, partition_no));
INSERT INTO holdfast_inbox_session VALUES('inbox/billing/orders',0,'host:10313:24:936fb48c-1b80');
INSERT INTO holdfast_inbox_session VALUES('inbox/billing/orders',1,'host:10313:24:936fb48c-1b80');
INSERT INTO holdfast_inbox_session VALUES('inbox/billing/orders',2,'host:10313:24:936fb48c-1b80');
INSERT INTO holdfast_inbox_session VALUES('inbox/billing/orders',3,'host:10313:24:936fb48c-1b80');
INSERT INTO holdfast_inbox_session VALUES('inbox/billing/orders',4,'host:10313:24:936fb48c-1b80');
INSERT INTO holdfast_inbox_session VALUES('inbox/billing/orders',5,'host:10313:24:936fb48c-1b80');
INSERT INTO holdfast_inbox_session VALUES('inbox/billing/orders',6,'host:10313:24:936fb48c-1b80');
INSERT INTO holdfast_inbox_session VALUES('inbox/billing/orders',7,'host:10313:24:936fb48c-1b80');
INSERT INTO holdfast_inbox_session VALUES('inbox/kitchen/tickets',0,'host:10313:25:936fb48c-1b80');
INSERT INTO holdfast_inbox_session VALUES('inbox/kitchen/tickets',1,'host:10313:25:936fb48c-1b80');
INSERT INTO holdfast_inbox_session VALUES('inbox/kitchen/tickets',2,'host:10313:25:936fb48c-1b80');
INSERT INTO holdfast_inbox_session VALUES('inbox/kitchen/tickets',3,'host:10313:25:936fb48c-1b80');
INSERT INTO holdfast_inbox_session VALUES('inbox/kitchen/tickets',4,'host:10313:25:936fb48c-1b80');
INSERT INTO holdfast_inbox_session VALUES('inbox/kitchen/tickets',5,'host:10313:25:936fb48c-1b80');
INSERT INTO holdfast_inbox_session VALUES('inbox/kitchen/tickets',6,'host:10313:25:936fb48c-1b80');
INSERT INTO holdfast_inbox_session VALUES('inbox/kitchen/tickets',7,'host:10313:25:936fb48c-1b80');
INSERT INTO holdfast_inbox_session VALUES('inbox/sagas/replies',0,'host:10313:26:936fb48c-1b80');
INSERT INTO holdfast_inbox_session VALUES('inbox/sagas/replies',1,'host:10313:26:936fb48c-1b80');
INSERT INTO holdfast_inbox_session VALUES('inbox/sagas/replies',2,'host:10313:26:936fb48c-1b80');
INSERT INTO holdfast_inbox_session VALUES('inbox/sagas/replies',3,'host:10313:26:936fb48c-1b80');
INSERT INTO holdfast_inbox_session VALUES('inbox/sagas/replies',4,'host:10313:26:936fb48c-1b80');
INSERT INTO holdfast_inbox_session VALUES('inbox/sagas/replies',5,'host:10313:26:936fb48c-1b80');
INSERT INTO holdfast_inbox_session VALUES('inbox/sagas/replies',6,'host:10313:26:936fb48c-1b80');
INSERT INTO holdfast_inbox_session VALUES('inbox/sagas/replies',7,'host:10313:26:936fb48c-1b80');
CREATE TABLE IF NOT EXISTS "holdfast_inbox_parked" (scope text not null, topic text not null, partition_no integer not null, key_queue text not null, sequence integer not null, attempt integer not null, parked_at_ms integer not null, due_at_ms integer not null, published_at_ms text not null, message_id text not null, message_key text, headers text not null, payload text not null, error text, request text, primary key (message_id, scope, topic));
INSERT INTO holdfast_inbox_parked VALUES('inbox/billing','orders',1,'key parked',1798477637327001,2,1798477637324,1798530794197,'1798477637063','parked','parked','{"holdfast-retention":"315360000000,"}','{"type":"placed","data":{"key":"parked","name":"parked"}}','{"group":"ad87ef1434","headline":"the service fails","name":"Error","message":"the service fails"}',NULL);
INSERT INTO holdfast_inbox_parked VALUES('inbox/billing','orders',1,'key parked',1798477637327002,1,1798477637324,1798477637630,'1798477637064','behind','parked','{"holdfast-retention":"315360000000,"}','{"type":"placed","data":{"key":"parked","name":"behind"}}',NULL,NULL);
CREATE TABLE IF NOT EXISTS "holdfast_queue_head" (id integer primary key, next_offset integer not null default 0, broker text) without rowid;
INSERT INTO holdfast_queue_head VALUES(1,6,NULL);
CREATE TABLE IF NOT EXISTS "holdfast_queue_topic" (topic text primary key, removed integer not null, first_offset integer not null default 0);
INSERT INTO holdfast_queue_topic VALUES('orders',0,0);
INSERT INTO holdfast_queue_topic VALUES('tickets',0,0);
INSERT INTO holdfast_queue_topic VALUES('replies',0,0);
CREATE TABLE IF NOT EXISTS "holdfast_queue_group" (id integer primary key, topic text not null, group_name text not null, partitions integer not null, unique (topic, group_name));
INSERT INTO holdfast_queue_group VALUES(3956151974959,'orders','billing',8);
INSERT INTO holdfast_queue_group VALUES(26249687264034,'replies','sagas',8);
INSERT INTO holdfast_queue_group VALUES(106857679808703,'tickets','kitchen',8);
INSERT INTO holdfast_queue_group VALUES(130697112770483,'orders','mail',8);
CREATE TABLE IF NOT EXISTS "holdfast_consumer" (topic text not null, name text not null, group_name text not null, renames integer not null default 0, deployed_at_ms integer, removed_at_offset integer, primary key (topic, name));
INSERT INTO holdfast_consumer VALUES('orders','mail','mail',0,NULL,NULL);
INSERT INTO holdfast_consumer VALUES('orders','billing','billing',0,NULL,NULL);
INSERT INTO holdfast_consumer VALUES('tickets','kitchen','kitchen',0,NULL,NULL);
INSERT INTO holdfast_consumer VALUES('replies','sagas','sagas',0,NULL,NULL);
CREATE TABLE IF NOT EXISTS "holdfast_queue_message" (log_offset integer not null, published_at_ms integer not null, appended_at_ms integer not null, partition_no smallint not null, has_random_id smallint not null default 0, topic text not null, message_id text not null, message_key text, payload text not null, headers text, primary key (topic, log_offset)) without rowid;
INSERT INTO holdfast_queue_message VALUES(0,1798477637062,1798477637324,13,0,'orders','handled','handled','{"type":"placed","data":{"key":"handled","name":"handled"}}','{"holdfast-retention":"315360000000,"}');
INSERT INTO holdfast_queue_message VALUES(1,1798477637063,1798477637324,7,0,'orders','dead','dead','{"type":"placed","data":{"key":"dead","name":"dead"}}','{"holdfast-retention":"315360000000,"}');
INSERT INTO holdfast_queue_message VALUES(2,1798477637063,1798477637324,9,0,'orders','parked','parked','{"type":"placed","data":{"key":"parked","name":"parked"}}','{"holdfast-retention":"315360000000,"}');
INSERT INTO holdfast_queue_message VALUES(3,1798477637064,1798477637324,9,0,'orders','behind','parked','{"type":"placed","data":{"key":"parked","name":"behind"}}','{"holdfast-retention":"315360000000,"}');
INSERT INTO holdfast_queue_message VALUES(4,1798477637783,1798477637843,11,0,'tickets','asking~jo1qlndbi/cook:do','asking','{"type":"create","data":"asking"}','{"holdfast-reply-topic":"replies","holdfast-saga":"asking~jo1qlndbi","holdfast-step":"cook","holdfast-phase":"do","holdfast-epoch":"1"}');
INSERT INTO holdfast_queue_message VALUES(5,1798477637783,1798477637843,15,0,'tickets','cancelled~1hqqe1xy9g/cook:do','cancelled','{"type":"create","data":"cancelled"}','{"holdfast-reply-topic":"replies","holdfast-saga":"cancelled~1hqqe1xy9g","holdfast-step":"cook","holdfast-phase":"do","holdfast-epoch":"1"}');
CREATE TABLE IF NOT EXISTS "holdfast_queue_pending" (group_id integer not null, log_offset integer not null, appended_at_ms integer not null, partition_no integer not null, primary key (group_id, partition_no, log_offset)) without rowid;
INSERT INTO holdfast_queue_pending VALUES(130697112770483,2,1798477637324,1);
INSERT INTO holdfast_queue_pending VALUES(130697112770483,3,1798477637324,1);
INSERT INTO holdfast_queue_pending VALUES(130697112770483,0,1798477637324,5);
INSERT INTO holdfast_queue_pending VALUES(130697112770483,1,1798477637324,7);
CREATE TABLE IF NOT EXISTS "holdfast_two_phase_log" (name text primary key, id text not null, verified text not null default '{}', pruned_before_ms integer not null default 0) without rowid;
CREATE TABLE IF NOT EXISTS "holdfast_two_phase" (id text primary key, log text not null, decision text not null, participants text not null, decided_by text not null, begun_at_ms integer not null, decided_at_ms integer not null, finished_at_ms integer, lost_in text, xid integer, retention_ms integer not null default 3600000) without rowid;
CREATE TABLE IF NOT EXISTS "holdfast_two_phase_receipt" (log text not null, participant text not null, begun_at_ms integer not null, id text not null, primary key (log, participant, begun_at_ms, id)) without rowid;
CREATE TABLE IF NOT EXISTS "holdfast_two_phase_pruned" (log text not null, participant text not null, before_ms integer not null, primary key (log, participant)) without rowid;
CREATE TABLE IF NOT EXISTS "holdfast_lock" (name text primary key, token integer not null, entries text not null, changed_ms integer not null) without rowid;
INSERT INTO holdfast_lock VALUES('import',1798477638086000,'[{"holder":"host:10313:21:936fb48c-1b80/1","mode":"exclusive","limit":1,"leftMs":5000,"ageMs":0,"behind":0}]',1798477638086);
CREATE TABLE IF NOT EXISTS "holdfast_id_counter" (name text not null, instance integer not null, next_sequence integer not null, primary key (name, instance)) without rowid;
INSERT INTO holdfast_id_counter VALUES('ids',1,4096);
CREATE TABLE IF NOT EXISTS "holdfast_saga" (
  incarnation integer not null,
  started_at_ms integer not null,
  deadline_at_ms integer,
  parent_incarnation integer,
  retention_ms integer not null default 2592000000,
  kept_ms integer not null default 0,
  priority integer not null default 0,
  id text primary key,
  name text not null,
  parent_id text,
  saga_key text,
  flow_key text,
  debounce_key text,
  former_debounce_key text,
  input_hash text,
  input text,
  continues text,
  context text,
  is_erased smallint not null default 0,
  events smallint not null default 0,
  begun smallint not null default 0,
  crashes integer not null default 0,
  cancel smallint not null default 0,
  interruptions integer not null default 0,
  interrupted_step text,
  mismatched_at_ms integer,
  mismatched_by text,
  due_at_ms integer,
  epoch integer not null default 0,
  holder text,
  held_epoch integer,
  ended_at_ms integer,
  state text not null,
  output text,
  reason text,
  poll_at_ms integer generated always as (case
    when state not in ('running', 'compensating') or held_epoch is not null then null
    when events > 0 then 0
    else due_at_ms end) virtual,
  urgency integer generated always as (cancel * 10000 + priority * 2 + begun) stored,
  cause text generated always as (case
    when (state = 'stuck' or (state = 'failed' and parent_id is null)) and reason like '{"group":"%'
    then substr(reason, 11, 10) end) stored,
  status text generated always as (state || case
    when ended_at_ms is not null then ''
    when state = 'stuck' then '/operator'
    when held_epoch is not null then '/step'
    when mismatched_at_ms is not null then '/code'
    when reason like '%retry of %' then '/retry'
    when reason like '%the reply to "%' then '/reply'
    when reason like '%signal "%' then '/signal'
    when reason like '%saga "%' then '/child'
    when reason like 'sleep "%' or (begun = 0 and due_at_ms > started_at_ms) then '/timer'
    when flow_key is not null then '/queue'
    else '/runner' end) stored
);
INSERT INTO holdfast_saga VALUES(123225774901070,1798477637082,NULL,NULL,315360000000,0,0,'completed','checkout',NULL,NULL,NULL,NULL,NULL,'jKfSbg1zaAx6lvfY','"completed"',NULL,NULL,0,0,1,0,0,0,NULL,NULL,NULL,NULL,1,'host:10313:16:936fb48c-1b80',NULL,1798477637822,'completed','{"at":{"$holdfast":"Date","value":"1970-01-01T00:00:00.000Z"},"cents":{"$holdfast":"bigint","value":"1152921504606846976"},"tags":{"$holdfast":"Set","value":["é"]},"bytes":{"$holdfast":"Uint8Array","value":"AP8="}}',NULL);
INSERT INTO holdfast_saga VALUES(266462940931343,1798477637082,NULL,NULL,315360000000,0,0,'sleeping','checkout',NULL,NULL,NULL,NULL,NULL,'vtU38ODCjkEJXXvN','"sleeping"',NULL,NULL,0,0,1,0,0,0,NULL,NULL,NULL,1798564037690,1,'host:10313:16:936fb48c-1b80',NULL,NULL,'running',NULL,'sleep "wait"');
INSERT INTO holdfast_saga VALUES(236073506431550,1798477637083,NULL,NULL,315360000000,0,0,'parent','checkout',NULL,NULL,NULL,NULL,NULL,'Z9cwxzeiDFobfrmb','"parent"',NULL,NULL,0,0,1,0,0,0,NULL,NULL,NULL,NULL,1,'host:10313:16:936fb48c-1b80',NULL,NULL,'running',NULL,'saga "parent/child"');
INSERT INTO holdfast_saga VALUES(201271467226118,1798477637083,NULL,NULL,315360000000,0,0,'waiting','checkout',NULL,NULL,NULL,NULL,NULL,'Wem_IMAoB8PLYXod','"waiting"',NULL,NULL,0,0,1,0,0,0,NULL,NULL,NULL,NULL,1,'host:10313:16:936fb48c-1b80',NULL,NULL,'running',NULL,'signal "approved"');
INSERT INTO holdfast_saga VALUES(168454363529290,1798477637083,NULL,NULL,315360000000,0,0,'signalled','checkout',NULL,NULL,NULL,NULL,NULL,'MVHkhBTzvk0oRRp5','"signalled"',NULL,NULL,0,0,1,0,0,0,NULL,NULL,NULL,NULL,1,'host:10313:16:936fb48c-1b80',NULL,NULL,'running',NULL,'signal "approved"');
INSERT INTO holdfast_saga VALUES(55485613445166,1798477637083,NULL,NULL,315360000000,0,0,'asking','checkout',NULL,NULL,NULL,NULL,NULL,'NSsBwZpdteKzNkN8','"asking"',NULL,NULL,0,0,1,0,0,0,NULL,NULL,NULL,NULL,1,'host:10313:16:936fb48c-1b80',NULL,NULL,'running',NULL,'the reply to "cook"');
INSERT INTO holdfast_saga VALUES(151613739492532,1798477637084,NULL,NULL,315360000000,0,0,'cancelled','checkout',NULL,NULL,NULL,NULL,NULL,'Mv01wqzc6cDmFihD','"cancelled"',NULL,NULL,0,0,1,0,0,0,NULL,NULL,NULL,NULL,1,'host:10313:16:936fb48c-1b80',NULL,NULL,'running',NULL,'the reply to "cook"');
INSERT INTO holdfast_saga VALUES(235078138353101,1798477637090,NULL,NULL,315360000000,0,0,'retrying','checkout',NULL,NULL,NULL,NULL,NULL,'h9hbsnjpM2VrNDb-','"retrying"',NULL,NULL,0,0,1,0,0,0,NULL,NULL,NULL,1798477638284,2,'host:10313:22:936fb48c-1b80',1,NULL,'running',NULL,'retry of do "charge"');
INSERT INTO holdfast_saga VALUES(58567234498554,1798477637090,NULL,NULL,315360000000,0,0,'compensating','checkout',NULL,NULL,NULL,NULL,NULL,'vrutQc-XKEoNYDf3','"compensating"',NULL,NULL,0,0,1,0,0,0,NULL,NULL,NULL,1798477638284,2,'host:10313:22:936fb48c-1b80',1,NULL,'compensating',NULL,'retry of compensate "reserve"');
INSERT INTO holdfast_saga VALUES(44331038392328,1798477637090,NULL,NULL,315360000000,0,0,'stuck','checkout',NULL,NULL,NULL,NULL,NULL,'8GKjV9dYpOPYHu5z','"stuck"',NULL,NULL,0,0,1,0,0,0,NULL,NULL,NULL,NULL,1,'host:10313:16:936fb48c-1b80',NULL,NULL,'stuck',NULL,'{"group":"ad87ef1434","headline":"the compensation of step \"reserve\" failed: the service fails","name":"Error","message":"the service fails","during":"the compensation of step \"reserve\"","position":"0","phase":"compensate"}');
INSERT INTO holdfast_saga VALUES(26045694858211,1798477637090,NULL,NULL,315360000000,0,0,'delayed','checkout',NULL,NULL,NULL,NULL,NULL,'JZxj9vS9O1HIWokS','"delayed"',NULL,NULL,0,0,0,0,0,0,NULL,NULL,NULL,1798564037090,0,NULL,NULL,NULL,'running',NULL,NULL);
INSERT INTO holdfast_saga VALUES(247343870509719,1798477637091,NULL,NULL,2592000000,0,0,'14faca82-990e-4605-bccf-eb8b32824e56','index',NULL,NULL,'','page',NULL,'hBSe1SrjMv-5LVbU','"last"',NULL,NULL,0,0,0,0,0,0,NULL,NULL,NULL,1798564037092,0,NULL,NULL,NULL,'running',NULL,NULL);
INSERT INTO holdfast_saga VALUES(170308868565048,1798477637783,NULL,236073506431550,315360000000,0,0,'parent/child','child','parent',NULL,NULL,NULL,NULL,'K-iMpCQsduglOsYk','null',NULL,NULL,0,0,1,0,0,0,NULL,NULL,NULL,1798564037808,1,'host:10313:16:936fb48c-1b80',NULL,NULL,'running',NULL,'sleep "wait"');
INSERT INTO holdfast_saga VALUES(280974279231328,1798477638393,NULL,NULL,315360000000,0,0,'crashed','checkout',NULL,NULL,NULL,NULL,NULL,'oWISMgFX5keyYUOa','"crashed"',NULL,NULL,0,0,1,0,0,0,NULL,NULL,NULL,1798477638393,1,'host:10313:22:936fb48c-1b80',1,NULL,'running',NULL,NULL);
INSERT INTO holdfast_saga VALUES(49727475650101,1798477638499,NULL,NULL,315360000000,0,0,'new','checkout',NULL,NULL,NULL,NULL,NULL,'CDgtwqxAhKDGwSZg','"new"',NULL,NULL,0,0,1,0,0,0,NULL,NULL,NULL,1798477638499,1,'host:10313:22:936fb48c-1b80',1,NULL,'running',NULL,NULL);
CREATE TABLE IF NOT EXISTS "holdfast_saga_call" (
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
  due_at_ms integer,
  settled_at_ms integer,
  finished_at_ms integer,
  primary key (incarnation, position)
) without rowid;
INSERT INTO holdfast_saga_call VALUES(44331038392328,1798477637691,3,0,0,'#compensate','compensate','',NULL,NULL,0,0,0,1,'done','{"kind":"failed","error":{"group":"ee5110bacb","headline":"out of stock","name":"Error","message":"out of stock"}}',NULL,NULL,NULL,1798477637691,NULL);
INSERT INTO holdfast_saga_call VALUES(44331038392328,1798477637442,1,0,0,'0','transaction','reserve',NULL,NULL,0,0,2,1,'done','{"at":{"$holdfast":"Date","value":"1970-01-01T00:00:00.000Z"},"cents":{"$holdfast":"bigint","value":"1152921504606846976"},"tags":{"$holdfast":"Set","value":["é"]},"bytes":{"$holdfast":"Uint8Array","value":"AP8="}}',NULL,NULL,NULL,1798477637495,NULL);
INSERT INTO holdfast_saga_call VALUES(44331038392328,1798477637497,2,0,2,'1','step','charge',NULL,NULL,0,0,3,1,'done',NULL,NULL,NULL,NULL,1798477637671,NULL);
INSERT INTO holdfast_saga_call VALUES(55485613445166,1798477637442,1,0,0,'0','transaction','reserve',NULL,NULL,0,0,2,1,'done','{"at":{"$holdfast":"Date","value":"1970-01-01T00:00:00.000Z"},"cents":{"$holdfast":"bigint","value":"1152921504606846976"},"tags":{"$holdfast":"Set","value":["é"]},"bytes":{"$holdfast":"Uint8Array","value":"AP8="}}',NULL,NULL,NULL,1798477637469,NULL);
INSERT INTO holdfast_saga_call VALUES(55485613445166,1798477637497,2,0,2,'1','step','charge',NULL,NULL,0,0,3,1,'done',NULL,NULL,NULL,NULL,1798477637671,NULL);
INSERT INTO holdfast_saga_call VALUES(55485613445166,1798477637691,3,0,3,'2','message','cook',NULL,'NSsBwZpdteKzNkN8',0,0,0,0,NULL,'"asking"',NULL,NULL,NULL,NULL,NULL);
INSERT INTO holdfast_saga_call VALUES(58567234498554,1798477637691,3,0,0,'#compensate','compensate','',NULL,NULL,0,0,0,1,'done','{"kind":"failed","error":{"group":"ee5110bacb","headline":"out of stock","name":"Error","message":"out of stock"}}',NULL,NULL,NULL,1798477637691,NULL);
INSERT INTO holdfast_saga_call VALUES(58567234498554,1798477637442,1,0,0,'0','transaction','reserve',NULL,NULL,1,1,2,1,'done','{"at":{"$holdfast":"Date","value":"1970-01-01T00:00:00.000Z"},"cents":{"$holdfast":"bigint","value":"1152921504606846976"},"tags":{"$holdfast":"Set","value":["é"]},"bytes":{"$holdfast":"Uint8Array","value":"AP8="}}',NULL,'{"group":"ad87ef1434","headline":"the compensation of step \"reserve\" failed: the service fails","name":"Error","message":"the service fails","during":"the compensation of step \"reserve\"","phase":"compensate","sinceMs":1798477637808}',1798542289633,1798477637490,NULL);
INSERT INTO holdfast_saga_call VALUES(58567234498554,1798477637497,2,0,2,'1','step','charge',NULL,NULL,0,0,3,1,'done',NULL,NULL,NULL,NULL,1798477637671,NULL);
INSERT INTO holdfast_saga_call VALUES(123225774901070,1798477637442,1,0,0,'0','transaction','reserve',NULL,NULL,0,0,2,1,'done','{"at":{"$holdfast":"Date","value":"1970-01-01T00:00:00.000Z"},"cents":{"$holdfast":"bigint","value":"1152921504606846976"},"tags":{"$holdfast":"Set","value":["é"]},"bytes":{"$holdfast":"Uint8Array","value":"AP8="}}',NULL,NULL,NULL,1798477637444,NULL);
INSERT INTO holdfast_saga_call VALUES(123225774901070,1798477637497,2,0,2,'1','step','charge',NULL,NULL,0,0,3,1,'done',NULL,NULL,NULL,NULL,1798477637671,NULL);
INSERT INTO holdfast_saga_call VALUES(123225774901070,1798477637691,3,0,3,'2','transaction','ship',NULL,NULL,0,0,5,1,'done','1',NULL,NULL,NULL,1798477637798,NULL);
INSERT INTO holdfast_saga_call VALUES(151613739492532,1798477637442,1,0,0,'0','transaction','reserve',NULL,NULL,0,0,2,1,'done','{"at":{"$holdfast":"Date","value":"1970-01-01T00:00:00.000Z"},"cents":{"$holdfast":"bigint","value":"1152921504606846976"},"tags":{"$holdfast":"Set","value":["é"]},"bytes":{"$holdfast":"Uint8Array","value":"AP8="}}',NULL,NULL,NULL,1798477637470,NULL);
INSERT INTO holdfast_saga_call VALUES(151613739492532,1798477637497,2,0,2,'1','step','charge',NULL,NULL,0,0,3,1,'done',NULL,NULL,NULL,NULL,1798477637671,NULL);
INSERT INTO holdfast_saga_call VALUES(151613739492532,1798477637691,3,0,3,'2','message','cook',NULL,'Mv01wqzc6cDmFihD',0,0,0,0,NULL,'"cancelled"',NULL,NULL,NULL,NULL,NULL);
INSERT INTO holdfast_saga_call VALUES(168454363529290,1798477637442,1,0,0,'0','transaction','reserve',NULL,NULL,0,0,2,1,'done','{"at":{"$holdfast":"Date","value":"1970-01-01T00:00:00.000Z"},"cents":{"$holdfast":"bigint","value":"1152921504606846976"},"tags":{"$holdfast":"Set","value":["é"]},"bytes":{"$holdfast":"Uint8Array","value":"AP8="}}',NULL,NULL,NULL,1798477637468,NULL);
INSERT INTO holdfast_saga_call VALUES(168454363529290,1798477637497,2,0,2,'1','step','charge',NULL,NULL,0,0,3,1,'done',NULL,NULL,NULL,NULL,1798477637671,NULL);
INSERT INTO holdfast_saga_call VALUES(170308868565048,1798477637808,1,0,0,'0','sleep','wait',NULL,NULL,0,0,0,1,'done',NULL,NULL,NULL,1798564037808,1798477637808,NULL);
INSERT INTO holdfast_saga_call VALUES(201271467226118,1798477637442,1,0,0,'0','transaction','reserve',NULL,NULL,0,0,2,1,'done','{"at":{"$holdfast":"Date","value":"1970-01-01T00:00:00.000Z"},"cents":{"$holdfast":"bigint","value":"1152921504606846976"},"tags":{"$holdfast":"Set","value":["é"]},"bytes":{"$holdfast":"Uint8Array","value":"AP8="}}',NULL,NULL,NULL,1798477637467,NULL);
INSERT INTO holdfast_saga_call VALUES(201271467226118,1798477637497,2,0,2,'1','step','charge',NULL,NULL,0,0,3,1,'done',NULL,NULL,NULL,NULL,1798477637671,NULL);
INSERT INTO holdfast_saga_call VALUES(235078138353101,1798477637442,1,0,0,'0','transaction','reserve',NULL,NULL,0,0,2,1,'done','{"at":{"$holdfast":"Date","value":"1970-01-01T00:00:00.000Z"},"cents":{"$holdfast":"bigint","value":"1152921504606846976"},"tags":{"$holdfast":"Set","value":["é"]},"bytes":{"$holdfast":"Uint8Array","value":"AP8="}}',NULL,NULL,NULL,1798477637485,NULL);
INSERT INTO holdfast_saga_call VALUES(235078138353101,1798477637497,2,0,2,'1','step','charge',NULL,NULL,1,1,0,0,'failed',NULL,'{"group":"ad87ef1434","headline":"the service fails","name":"Error","message":"the service fails"}','{"group":"ad87ef1434","headline":"step \"charge\" failed: the service fails","name":"Error","message":"the service fails","during":"step \"charge\"","phase":"do","sinceMs":1798477637671}',1798534701061,NULL,NULL);
INSERT INTO holdfast_saga_call VALUES(236073506431550,1798477637442,1,0,0,'0','transaction','reserve',NULL,NULL,0,0,2,1,'done','{"at":{"$holdfast":"Date","value":"1970-01-01T00:00:00.000Z"},"cents":{"$holdfast":"bigint","value":"1152921504606846976"},"tags":{"$holdfast":"Set","value":["é"]},"bytes":{"$holdfast":"Uint8Array","value":"AP8="}}',NULL,NULL,NULL,1798477637453,NULL);
INSERT INTO holdfast_saga_call VALUES(236073506431550,1798477637497,2,0,2,'1','step','charge',NULL,NULL,0,0,3,1,'done',NULL,NULL,NULL,NULL,1798477637671,NULL);
INSERT INTO holdfast_saga_call VALUES(236073506431550,1798477637691,3,0,3,'2','child','child',NULL,'K-iMpCQsduglOsYk',0,0,0,0,NULL,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO holdfast_saga_call VALUES(266462940931343,1798477637442,1,0,0,'0','transaction','reserve',NULL,NULL,0,0,2,1,'done','{"at":{"$holdfast":"Date","value":"1970-01-01T00:00:00.000Z"},"cents":{"$holdfast":"bigint","value":"1152921504606846976"},"tags":{"$holdfast":"Set","value":["é"]},"bytes":{"$holdfast":"Uint8Array","value":"AP8="}}',NULL,NULL,NULL,1798477637452,NULL);
INSERT INTO holdfast_saga_call VALUES(266462940931343,1798477637497,2,0,2,'1','step','charge',NULL,NULL,0,0,3,1,'done',NULL,NULL,NULL,NULL,1798477637671,NULL);
INSERT INTO holdfast_saga_call VALUES(266462940931343,1798477637690,3,0,3,'2','sleep','wait',NULL,NULL,0,0,0,1,'done',NULL,NULL,NULL,1798564037690,1798477637690,NULL);
INSERT INTO holdfast_saga_call VALUES(280974279231328,1798477638403,1,0,0,'0','transaction','reserve',NULL,NULL,0,0,2,1,'done','{"at":{"$holdfast":"Date","value":"1970-01-01T00:00:00.000Z"},"cents":{"$holdfast":"bigint","value":"1152921504606846976"},"tags":{"$holdfast":"Set","value":["é"]},"bytes":{"$holdfast":"Uint8Array","value":"AP8="}}',NULL,NULL,NULL,1798477638448,NULL);
INSERT INTO holdfast_saga_call VALUES(280974279231328,1798477638466,2,0,2,'1','step','charge',NULL,NULL,0,0,0,0,NULL,NULL,NULL,NULL,NULL,NULL,NULL);
CREATE TABLE IF NOT EXISTS "holdfast_saga_signal" (
  number integer primary key,
  saga_id text not null,
  incarnation integer not null,
  unread_in text,
  name text not null,
  id text not null,
  payload text,
  sent_at_ms integer not null,
  refusal text,
  unique (incarnation, name, id)
);
INSERT INTO holdfast_saga_signal VALUES(1,'signalled',168454363529290,'checkout','approved','96566669-f7b0-460d-aa83-da8922d0cce1','null',1798477638502,NULL);
INSERT INTO holdfast_saga_signal VALUES(2,'cancelled',151613739492532,'checkout','/cancel','a568d9ce-f622-4236-aa77-afbafe57737d',NULL,1798477638503,NULL);
CREATE TABLE IF NOT EXISTS "holdfast_saga_schedule" (name text primary key, last_tick_ms integer not null, cron text not null, timezone text not null, saga_name text not null default '', runners text not null default '[]', run_id text, requested_at_ms integer) without rowid;
INSERT INTO holdfast_saga_schedule VALUES('report',1798477637151,'0 3 * * *','UTC','report','[{"cron":"0 3 * * *","timezone":"UTC","saga":"report","owner":"host:10313:22:936fb48c-1b80","isFunction":true}]',NULL,NULL);
CREATE TABLE IF NOT EXISTS "holdfast_saga_runner" (name text not null, owner text not null, primary key (name, owner)) without rowid;
INSERT INTO holdfast_saga_runner VALUES('checkout','');
INSERT INTO holdfast_saga_runner VALUES('child','');
INSERT INTO holdfast_saga_runner VALUES('index','');
INSERT INTO holdfast_saga_runner VALUES('report','');
INSERT INTO holdfast_saga_runner VALUES('checkout','host:10313:22:936fb48c-1b80');
INSERT INTO holdfast_saga_runner VALUES('child','host:10313:22:936fb48c-1b80');
INSERT INTO holdfast_saga_runner VALUES('index','host:10313:22:936fb48c-1b80');
INSERT INTO holdfast_saga_runner VALUES('report','host:10313:22:936fb48c-1b80');
CREATE TABLE IF NOT EXISTS "holdfast_saga_flow" (flow_key text primary key, window_at_ms integer not null, window_ms integer not null, used integer not null) without rowid;
CREATE TABLE IF NOT EXISTS "holdfast_saga_request" (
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
INSERT INTO holdfast_replica_record VALUES('cart','ada','[["berlin",1798477638487001]]','[["berlin",1798477638487001,{"at":"01a2bd9eeb58-0000-berlin","value":"soup"}]]',0,20686664205384,208104884432452,1798477638487,0);
CREATE TABLE IF NOT EXISTS "holdfast_replica_member" (
  replica text primary key,
  is_self integer not null default 0,
  settings text,
  uses_broker integer,
  max_age_ms integer,
  count_floor integer not null default 0,
  heard_at_ms integer,
  pulled_at_ms integer,
  has_ours_at_ms integer
) without rowid;
INSERT INTO holdfast_replica_member VALUES('berlin',1,'{"set":"default","members":["berlin","paris"]}',NULL,NULL,0,NULL,NULL,NULL);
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
CREATE TABLE IF NOT EXISTS "holdfast_replica_ack" (change_id text not null, replica text not null, at_ms integer not null, primary key (change_id, replica)) without rowid;
CREATE TABLE IF NOT EXISTS "holdfast_audit" (id text primary key, at_ms integer not null, actor text not null, action_name text not null, target text not null, state text not null, totals text not null, results text not null, progress text, selection text, sent text);
CREATE TABLE IF NOT EXISTS "holdfast_history" (slot integer primary key, minute_no integer not null, handled integer not null, failed integer not null, longest_wait integer not null);
INSERT INTO holdfast_history VALUES(1027,29974627,0,0,0);
CREATE TABLE IF NOT EXISTS "holdfast_placement" (subject text primary key, value text not null) without rowid;
CREATE TABLE effect (what text, detail text);
INSERT INTO effect VALUES('request','');
INSERT INTO effect VALUES('completed reserve','');
INSERT INTO effect VALUES('sleeping reserve','');
INSERT INTO effect VALUES('parent reserve','');
INSERT INTO effect VALUES('waiting reserve','');
INSERT INTO effect VALUES('signalled reserve','');
INSERT INTO effect VALUES('asking reserve','');
INSERT INTO effect VALUES('cancelled reserve','');
INSERT INTO effect VALUES('retrying reserve','');
INSERT INTO effect VALUES('compensating reserve','');
INSERT INTO effect VALUES('stuck reserve','');
INSERT INTO effect VALUES('billing handled','');
INSERT INTO effect VALUES('completed ship','');
INSERT INTO effect VALUES('asking cook','["replies","asking~jo1qlndbi","cook"]');
INSERT INTO effect VALUES('cancelled cook','["replies","cancelled~1hqqe1xy9g","cook"]');
INSERT INTO effect VALUES('crashed reserve','');
INSERT INTO effect VALUES('given','{"key":"d0d004d0-eab5-8084-a02b-9b59904e0ddd","context":"EtB9RYRIHuKtWhbV.W1siYmVybGluIiwxNzk4NDc3NjM4NDg3MDAxXV0","id":"7825488622542424286","token":"1798477638086000"}');
DELETE FROM sqlite_sequence;
INSERT INTO sqlite_sequence VALUES('holdfast_outbox',8);
INSERT INTO sqlite_sequence VALUES('holdfast_outbox_later',1);
CREATE INDEX "holdfast_lease_member" on "holdfast_lease" (name) where name = owner;
CREATE INDEX "holdfast_idempotency_record_expiry" on "holdfast_idempotency_record" ((recorded_at_ms + retention_ms)) where scope not like 'participant/saga/%';
CREATE INDEX "holdfast_idempotency_record_barrier" on "holdfast_idempotency_record" (scope, (recorded_at_ms + retention_ms)) where scope like 'participant/saga/%';
CREATE INDEX "holdfast_outbox_name" on "holdfast_outbox" (name);
CREATE INDEX "holdfast_outbox_later_due" on "holdfast_outbox_later" (partition_no, name, due_at_ms, id);
CREATE INDEX "holdfast_outbox_later_message" on "holdfast_outbox_later" (message_id);
CREATE INDEX "holdfast_outbox_parked_key_queue" on "holdfast_outbox_parked" (key_queue, name, sequence);
CREATE INDEX "holdfast_outbox_key_queue_due" on "holdfast_outbox_key_queue" (partition_no, name, due_at_ms);
CREATE INDEX "holdfast_dead_letter_source" on "holdfast_dead_letter" (source, failed_at_ms, id);
CREATE INDEX "holdfast_dead_letter_topic" on "holdfast_dead_letter" (topic, failed_at_ms, id);
CREATE INDEX "holdfast_dead_letter_cause" on "holdfast_dead_letter" (topic, cause, failed_at_ms, id);
CREATE INDEX "holdfast_dead_letter_key" on "holdfast_dead_letter" (substr(message_key, 1, 200), failed_at_ms, id);
CREATE INDEX "holdfast_dead_letter_retry" on "holdfast_dead_letter" (source, topic, failed_at_ms) where retry_requested = 1;
CREATE INDEX "holdfast_dead_letter_in_order" on "holdfast_dead_letter" (source, topic, partition_no) where is_overtaken = 0;
CREATE INDEX "holdfast_inbox_attempt_started" on "holdfast_inbox_attempt" (started_at_ms);
CREATE INDEX "holdfast_inbox_parked_key_queue" on "holdfast_inbox_parked" (partition_no, scope, topic, key_queue, sequence);
CREATE INDEX "holdfast_inbox_parked_request" on "holdfast_inbox_parked" (scope) where request is not null;
CREATE INDEX "holdfast_queue_topic_swept" on "holdfast_queue_topic" (topic) where first_offset > 0;
CREATE INDEX "holdfast_queue_message_end" on "holdfast_queue_message" (topic, (appended_at_ms + case when (case when json_valid(headers) then headers ->> '$."holdfast-retention"' end) glob '[0-9]*,[0-9]*'
    then cast(substr((case when json_valid(headers) then headers ->> '$."holdfast-retention"' end), instr((case when json_valid(headers) then headers ->> '$."holdfast-retention"' end), ',') + 1) as integer) end)) where appended_at_ms + case when (case when json_valid(headers) then headers ->> '$."holdfast-retention"' end) glob '[0-9]*,[0-9]*'
    then cast(substr((case when json_valid(headers) then headers ->> '$."holdfast-retention"' end), instr((case when json_valid(headers) then headers ->> '$."holdfast-retention"' end), ',') + 1) as integer) end is not null;
CREATE INDEX "holdfast_two_phase_open" on "holdfast_two_phase" (log, begun_at_ms, id) where finished_at_ms is null;
CREATE INDEX "holdfast_two_phase_finished" on "holdfast_two_phase" (log, decision, begun_at_ms, id) where finished_at_ms is not null;
CREATE INDEX "holdfast_two_phase_expiry" on "holdfast_two_phase" ((begun_at_ms + retention_ms)) where decision = 'abort' and finished_at_ms is not null;
CREATE INDEX "holdfast_lock_held" on "holdfast_lock" (name) where entries <> '[]';
CREATE INDEX "holdfast_saga_poll" on "holdfast_saga" (name, poll_at_ms) where poll_at_ms is not null and urgency >= 0;
CREATE INDEX "holdfast_saga_flow_key" on "holdfast_saga" (name, flow_key) where flow_key is not null and held_epoch is not null;
CREATE INDEX "holdfast_saga_urgency" on "holdfast_saga" (name, urgency, poll_at_ms) where poll_at_ms is not null;
CREATE INDEX "holdfast_saga_limited" on "holdfast_saga" (name, urgency, flow_key, poll_at_ms) where poll_at_ms is not null and flow_key is not null;
CREATE UNIQUE INDEX "holdfast_saga_debounce" on "holdfast_saga" (name, debounce_key, nullif(begun, 1)) where debounce_key is not null and ended_at_ms is null;
CREATE INDEX "holdfast_saga_deadline" on "holdfast_saga" (name, deadline_at_ms) where deadline_at_ms is not null and poll_at_ms is not null and cancel = 0;
CREATE INDEX "holdfast_saga_interrupted" on "holdfast_saga" (name) where interruptions >= 3;
CREATE INDEX "holdfast_saga_cause" on "holdfast_saga" (name, cause, started_at_ms, id) where cause is not null;
CREATE INDEX "holdfast_saga_status" on "holdfast_saga" (status, name, started_at_ms, id) where status is not null;
CREATE INDEX "holdfast_saga_ended" on "holdfast_saga" (ended_at_ms) where ended_at_ms is not null;
CREATE INDEX "holdfast_saga_expiry" on "holdfast_saga" ((ended_at_ms + retention_ms + kept_ms)) where ended_at_ms + retention_ms + kept_ms is not null;
CREATE INDEX "holdfast_saga_signal_order" on "holdfast_saga_signal" (incarnation, number);
CREATE INDEX "holdfast_saga_signal_unread" on "holdfast_saga_signal" (unread_in, number) where unread_in is not null;
CREATE INDEX "holdfast_saga_runner_owner" on "holdfast_saga_runner" (owner);
CREATE INDEX "holdfast_saga_flow_expiry" on "holdfast_saga_flow" ((window_at_ms + window_ms));
CREATE INDEX "holdfast_saga_request_order" on "holdfast_saga_request" (name, number);
CREATE INDEX "holdfast_saga_request_id" on "holdfast_saga_request" ((coalesce(id, request_id)));
CREATE INDEX "holdfast_replica_record_hash" on "holdfast_replica_record" (key_hash, digest);
CREATE INDEX "holdfast_replica_record_dead" on "holdfast_replica_record" ((changed_at_ms + retention_ms)) where dead = 1;
CREATE UNIQUE INDEX "holdfast_replica_member_self" on "holdfast_replica_member" (is_self) where is_self = 1;
CREATE INDEX "holdfast_replica_conflict_at" on "holdfast_replica_conflict" (at_ms, id);
CREATE INDEX "holdfast_replica_conflict_of" on "holdfast_replica_conflict" (collection, at_ms, id);
CREATE INDEX "holdfast_replica_conflict_key" on "holdfast_replica_conflict" (record_key, at_ms, id);
CREATE INDEX "holdfast_replica_conflict_expiry" on "holdfast_replica_conflict" ((at_ms + retention_ms));
CREATE INDEX "holdfast_replica_ack_at" on "holdfast_replica_ack" (at_ms);
CREATE INDEX "holdfast_audit_state" on "holdfast_audit" (state, at_ms, id);
COMMIT;
