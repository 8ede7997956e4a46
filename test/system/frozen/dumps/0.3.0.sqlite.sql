PRAGMA foreign_keys=OFF;
BEGIN TRANSACTION;
CREATE TABLE IF NOT EXISTS "holdfast_schema" (id integer primary key,
    version integer not null, readable_from integer not null,
    store_id text not null default (lower(hex(randomblob(16)))));
INSERT INTO holdfast_schema VALUES(1,3,2,'376acc1d4f1e9a0a53067697020a7658');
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
INSERT INTO holdfast_lease VALUES('drained','inbox/billing/orders','drain',1,1799541177950,600000,NULL,NULL);
INSERT INTO holdfast_lease VALUES('drained','inbox/greet/members','drain',1,1799541177541,600000,NULL,NULL);
INSERT INTO holdfast_lease VALUES('drained','inbox/kitchen/tickets','drain',1,1799541177950,600000,NULL,NULL);
INSERT INTO holdfast_lease VALUES('drained','inbox/mail/orders','drain',1,1799541177448,600000,NULL,NULL);
INSERT INTO holdfast_lease VALUES('drained','inbox/sagas/replies','drain',1,1799541177950,600000,NULL,NULL);
INSERT INTO holdfast_lease VALUES('drained','outbox/default','drain',1,1799541177448,600000,NULL,NULL);
INSERT INTO holdfast_lease VALUES('drained','schedule/report','drain',1,1799541177950,600000,NULL,NULL);
INSERT INTO holdfast_lease VALUES('drained','work/checkout','drain',1,1799541177950,600000,NULL,NULL);
INSERT INTO holdfast_lease VALUES('drained','work/child','drain',1,1799541177950,600000,NULL,NULL);
INSERT INTO holdfast_lease VALUES('drained','work/deliver','drain',1,1799541177647,600000,NULL,NULL);
INSERT INTO holdfast_lease VALUES('drained','work/digest','drain',1,1799541177541,600000,NULL,NULL);
INSERT INTO holdfast_lease VALUES('drained','work/hold','drain',1,1799541177541,600000,NULL,NULL);
INSERT INTO holdfast_lease VALUES('drained','work/index','drain',1,1799541177950,600000,NULL,NULL);
INSERT INTO holdfast_lease VALUES('drained','work/remind','drain',1,1799541177647,600000,NULL,NULL);
INSERT INTO holdfast_lease VALUES('drained','work/report','drain',1,1799541177950,600000,NULL,NULL);
INSERT INTO holdfast_lease VALUES('drained','work/stamp','drain',1,1799541177647,600000,NULL,NULL);
INSERT INTO holdfast_lease VALUES('inbox/billing/orders','0','host:16884:34:ad7b7507-71dc',2,1799541188002,10000,'657e0306-4459-4627-b67b-adbbafce7dad',1799541177959);
INSERT INTO holdfast_lease VALUES('inbox/billing/orders','1','host:16884:34:ad7b7507-71dc',2,1799541188002,10000,'657e0306-4459-4627-b67b-adbbafce7dad',1799541177959);
INSERT INTO holdfast_lease VALUES('inbox/billing/orders','2','host:16884:34:ad7b7507-71dc',2,1799541188002,10000,'657e0306-4459-4627-b67b-adbbafce7dad',1799541177959);
INSERT INTO holdfast_lease VALUES('inbox/billing/orders','3','host:16884:34:ad7b7507-71dc',2,1799541188002,10000,'657e0306-4459-4627-b67b-adbbafce7dad',1799541177959);
INSERT INTO holdfast_lease VALUES('inbox/billing/orders','4','host:16884:34:ad7b7507-71dc',2,1799541188002,10000,'657e0306-4459-4627-b67b-adbbafce7dad',1799541177959);
INSERT INTO holdfast_lease VALUES('inbox/billing/orders','5','host:16884:34:ad7b7507-71dc',2,1799541188002,10000,'657e0306-4459-4627-b67b-adbbafce7dad',1799541177959);
INSERT INTO holdfast_lease VALUES('inbox/billing/orders','6','host:16884:34:ad7b7507-71dc',2,1799541188002,10000,'657e0306-4459-4627-b67b-adbbafce7dad',1799541177959);
INSERT INTO holdfast_lease VALUES('inbox/billing/orders','7','host:16884:34:ad7b7507-71dc',2,1799541188002,10000,'657e0306-4459-4627-b67b-adbbafce7dad',1799541177959);
INSERT INTO holdfast_lease VALUES('inbox/billing/orders/members','host:16884:34:ad7b7507-71dc','host:16884:34:ad7b7507-71dc',1,1799541188002,10000,'657e0306-4459-4627-b67b-adbbafce7dad',NULL);
INSERT INTO holdfast_lease VALUES('inbox/greet/members','0','host:16884:24:ad7b7507-71dc',1,0,10000,NULL,1799541177547);
INSERT INTO holdfast_lease VALUES('inbox/greet/members','1','host:16884:24:ad7b7507-71dc',1,0,10000,NULL,1799541177547);
INSERT INTO holdfast_lease VALUES('inbox/greet/members','2','host:16884:24:ad7b7507-71dc',1,0,10000,NULL,1799541177547);
INSERT INTO holdfast_lease VALUES('inbox/greet/members','3','host:16884:24:ad7b7507-71dc',1,0,10000,NULL,1799541177547);
INSERT INTO holdfast_lease VALUES('inbox/greet/members','4','host:16884:24:ad7b7507-71dc',1,0,10000,NULL,1799541177547);
INSERT INTO holdfast_lease VALUES('inbox/greet/members','5','host:16884:24:ad7b7507-71dc',1,0,10000,NULL,1799541177547);
INSERT INTO holdfast_lease VALUES('inbox/greet/members','6','host:16884:24:ad7b7507-71dc',1,0,10000,NULL,1799541177547);
INSERT INTO holdfast_lease VALUES('inbox/greet/members','7','host:16884:24:ad7b7507-71dc',1,0,10000,NULL,1799541177547);
INSERT INTO holdfast_lease VALUES('inbox/kitchen/tickets','0','host:16884:35:ad7b7507-71dc',2,1799541188005,10000,NULL,1799541177959);
INSERT INTO holdfast_lease VALUES('inbox/kitchen/tickets','1','host:16884:35:ad7b7507-71dc',2,1799541188005,10000,NULL,1799541177959);
INSERT INTO holdfast_lease VALUES('inbox/kitchen/tickets','2','host:16884:35:ad7b7507-71dc',2,1799541188005,10000,NULL,1799541177959);
INSERT INTO holdfast_lease VALUES('inbox/kitchen/tickets','3','host:16884:35:ad7b7507-71dc',2,1799541188005,10000,NULL,1799541177959);
INSERT INTO holdfast_lease VALUES('inbox/kitchen/tickets','4','host:16884:35:ad7b7507-71dc',2,1799541188005,10000,NULL,1799541177959);
INSERT INTO holdfast_lease VALUES('inbox/kitchen/tickets','5','host:16884:35:ad7b7507-71dc',2,1799541188005,10000,NULL,1799541177959);
INSERT INTO holdfast_lease VALUES('inbox/kitchen/tickets','6','host:16884:35:ad7b7507-71dc',2,1799541188005,10000,NULL,1799541177959);
INSERT INTO holdfast_lease VALUES('inbox/kitchen/tickets','7','host:16884:35:ad7b7507-71dc',2,1799541188005,10000,NULL,1799541177959);
INSERT INTO holdfast_lease VALUES('inbox/kitchen/tickets/members','host:16884:35:ad7b7507-71dc','host:16884:35:ad7b7507-71dc',1,1799541188001,10000,NULL,NULL);
INSERT INTO holdfast_lease VALUES('inbox/mail/orders','0','host:16884:20:ad7b7507-71dc',1,0,10000,NULL,1799541177451);
INSERT INTO holdfast_lease VALUES('inbox/mail/orders','1','host:16884:20:ad7b7507-71dc',1,0,10000,NULL,1799541177451);
INSERT INTO holdfast_lease VALUES('inbox/mail/orders','2','host:16884:20:ad7b7507-71dc',1,0,10000,NULL,1799541177451);
INSERT INTO holdfast_lease VALUES('inbox/mail/orders','3','host:16884:20:ad7b7507-71dc',1,0,10000,NULL,1799541177451);
INSERT INTO holdfast_lease VALUES('inbox/mail/orders','4','host:16884:20:ad7b7507-71dc',1,0,10000,NULL,1799541177451);
INSERT INTO holdfast_lease VALUES('inbox/mail/orders','5','host:16884:20:ad7b7507-71dc',1,0,10000,NULL,1799541177451);
INSERT INTO holdfast_lease VALUES('inbox/mail/orders','6','host:16884:20:ad7b7507-71dc',1,0,10000,NULL,1799541177451);
INSERT INTO holdfast_lease VALUES('inbox/mail/orders','7','host:16884:20:ad7b7507-71dc',1,0,10000,NULL,1799541177451);
INSERT INTO holdfast_lease VALUES('inbox/sagas/replies','0','host:16884:36:ad7b7507-71dc',2,1799541188014,10000,NULL,1799541177960);
INSERT INTO holdfast_lease VALUES('inbox/sagas/replies','1','host:16884:36:ad7b7507-71dc',2,1799541188014,10000,NULL,1799541177960);
INSERT INTO holdfast_lease VALUES('inbox/sagas/replies','2','host:16884:36:ad7b7507-71dc',2,1799541188014,10000,NULL,1799541177960);
INSERT INTO holdfast_lease VALUES('inbox/sagas/replies','3','host:16884:36:ad7b7507-71dc',2,1799541188014,10000,NULL,1799541177960);
INSERT INTO holdfast_lease VALUES('inbox/sagas/replies','4','host:16884:36:ad7b7507-71dc',2,1799541188014,10000,NULL,1799541177960);
INSERT INTO holdfast_lease VALUES('inbox/sagas/replies','5','host:16884:36:ad7b7507-71dc',2,1799541188014,10000,NULL,1799541177960);
INSERT INTO holdfast_lease VALUES('inbox/sagas/replies','6','host:16884:36:ad7b7507-71dc',2,1799541188014,10000,NULL,1799541177960);
INSERT INTO holdfast_lease VALUES('inbox/sagas/replies','7','host:16884:36:ad7b7507-71dc',2,1799541188014,10000,NULL,1799541177960);
INSERT INTO holdfast_lease VALUES('inbox/sagas/replies/members','host:16884:36:ad7b7507-71dc','host:16884:36:ad7b7507-71dc',1,1799541188006,10000,NULL,NULL);
INSERT INTO holdfast_lease VALUES('outbox/default/members','host:16884:33:ad7b7507-71dc','host:16884:33:ad7b7507-71dc',1,1799541187987,10000,'657e0306-4459-4627-b67b-adbbafce7dad',NULL);
INSERT INTO holdfast_lease VALUES('work-runners/members','host:16884:32:ad7b7507-71dc','host:16884:32:ad7b7507-71dc',1,1799541187987,10000,'657e0306-4459-4627-b67b-adbbafce7dad',NULL);
CREATE TABLE IF NOT EXISTS "holdfast_heartbeat" (
  id text not null,
  beat integer not null,
  until_ms integer not null,
  ttl_ms integer not null,
  primary key (id, beat)
);
INSERT INTO holdfast_heartbeat VALUES('582b3a8e-2f3d-4ba7-b066-a30ecb42ff74',1,1799541187423,10000);
INSERT INTO holdfast_heartbeat VALUES('61181ef1-ef92-4101-918c-a043ee19554e',2,1799541187484,10000);
INSERT INTO holdfast_heartbeat VALUES('9fc82b73-d679-4e1c-9385-c0b0b80a72f4',0,1799541187580,10000);
INSERT INTO holdfast_heartbeat VALUES('cd6edaed-ef4b-4af6-9391-f28af3a6f8e4',4,1799541187727,10000);
INSERT INTO holdfast_heartbeat VALUES('657e0306-4459-4627-b67b-adbbafce7dad',4,1799541188002,10000);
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
INSERT INTO holdfast_idempotency_record VALUES('command/cook/do','asking~1jckwgerl9','',0,'inbox/kitchen/tickets',1799541177937,315360000000);
INSERT INTO holdfast_idempotency_record VALUES('command/cook/do','cancelled~1xzah7slpg','',0,'inbox/kitchen/tickets',1799541177939,315360000000);
INSERT INTO holdfast_idempotency_record VALUES('inbox/billing','dead','orders',1,'type:placed',1799541177817,315360000000);
INSERT INTO holdfast_idempotency_record VALUES('inbox/billing','handled','orders',1,'type:placed',1799541177808,315360000000);
INSERT INTO holdfast_idempotency_record VALUES('inbox/kitchen','asking~1jckwgerl9/cook:do','tickets',1,'type:create',1799541177937,604800000);
INSERT INTO holdfast_idempotency_record VALUES('inbox/kitchen','cancelled~1xzah7slpg/cook:do','tickets',1,'type:create',1799541177939,604800000);
INSERT INTO holdfast_idempotency_record VALUES('once','k','ada',0,'dCNOmK_nSY-12vHzasLXiswzlGT5UHA7jAGYkvmCuQs {"at":{"$holdfast":"Date","value":"1970-01-01T00:00:00.000Z"},"cents":{"$holdfast":"bigint","value":"1152921504606846976"},"tags":{"$holdfast":"Set","value":["é"]},"bytes":{"$holdfast":"Uint8Array","value":"AP8="}}',1799541177654,315360000000);
INSERT INTO holdfast_idempotency_record VALUES('participant/messages','asking~1jckwgerl9','',0,NULL,1799541177938,315360000000);
INSERT INTO holdfast_idempotency_record VALUES('participant/messages','asking~1jckwgerl9','cook/do',0,NULL,1799541177938,315360000000);
INSERT INTO holdfast_idempotency_record VALUES('participant/messages','cancelled~1xzah7slpg','',0,NULL,1799541177939,315360000000);
INSERT INTO holdfast_idempotency_record VALUES('participant/messages','cancelled~1xzah7slpg','cook/do',0,NULL,1799541177939,315360000000);
CREATE TABLE IF NOT EXISTS "holdfast_fence" (
  resource text primary key,
  token integer not null,
  holder text not null
, engine text, expires_at_ms integer, namespace text) without rowid;
INSERT INTO holdfast_fence VALUES('audit',1799541177559000,'host:16884:21:ad7b7507-71dc/1','sqlite locks',1799545200000,'376acc1d4f1e9a0a53067697020a7658');
INSERT INTO holdfast_fence VALUES('import',1799541177965000,'host:16884:31:ad7b7507-71dc/1',NULL,NULL,'376acc1d4f1e9a0a53067697020a7658');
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
, is_provisional integer);
INSERT INTO holdfast_outbox VALUES(10,'replica',6,0,1799541178042,NULL,'7114e743-4754-4b35-b866-1e1634e39acf','replica.default','EtB9RYRIHuKtWhbV','{"v":1,"kind":"change","from":"berlin","at":"01a2fd033eb5-0000-berlin","collection":"cart","key":"ada","state":{"context":[["berlin~7c_lwMWN",1799541178036001]],"alive":[["berlin~7c_lwMWN",1799541178036001,{"at":"01a2fd033eb5-0000-berlin","value":"soup"}]]}}',NULL,NULL);
INSERT INTO holdfast_outbox VALUES(11,'default',9,1,1799541178042,NULL,'3eabd9df-dae1-4c85-ade6-02a1cdc64cdc','orders','parked','{"type":"placed","data":{"key":"parked","name":"unsent"}}','{"holdfast-retention":"315360000000,"}',NULL);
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
INSERT INTO holdfast_outbox_later VALUES(1,'default',13,1799627577660,1799541177660,'delayed','orders','delayed','{"type":"placed","data":{"key":"delayed","name":"delayed"}}','{"holdfast-retention":"315360000000,"}');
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
INSERT INTO holdfast_dead_letter VALUES('01a2fd03-3ddb-8000-bc47-7a9d5692b721','inbox/billing',7,1,0,NULL,0,1799541177819,1799541177656,'dead','orders','dead','{"type":"placed","data":{"key":"dead","name":"dead"}}','{"holdfast-retention":"315360000000,"}','no such customer','924c9702de','{"group":"924c9702de","headline":"no such customer","name":"HoldfastError","message":"no such customer","code":"MESSAGE_INVALID","outcome":"not-applied"}');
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
  owner text not null, position_owner text, position_offset integer, position_details text, position_at_ms integer,
  primary key (scope, partition_no)
);
INSERT INTO holdfast_inbox_session VALUES('inbox/billing/orders',0,'host:16884:34:ad7b7507-71dc',NULL,NULL,NULL,NULL);
INSERT INTO holdfast_inbox_session VALUES('inbox/billing/orders',1,'host:16884:34:ad7b7507-71dc',NULL,NULL,NULL,NULL);
INSERT INTO holdfast_inbox_session VALUES('inbox/billing/orders',2,'host:16884:34:ad7b7507-71dc',NULL,NULL,NULL,NULL);
INSERT INTO holdfast_inbox_session VALUES('inbox/billing/orders',3,'host:16884:34:ad7b7507-71dc',NULL,NULL,NULL,NULL);
INSERT INTO holdfast_inbox_session VALUES('inbox/billing/orders',4,'host:16884:34:ad7b7507-71dc',NULL,NULL,NULL,NULL);
INSERT INTO holdfast_inbox_session VALUES('inbox/billing/orders',5,'host:16884:34:ad7b7507-71dc',NULL,NULL,NULL,NULL);
INSERT INTO holdfast_inbox_session VALUES('inbox/billing/orders',6,'host:16884:34:ad7b7507-71dc',NULL,NULL,NULL,NULL);
INSERT INTO holdfast_inbox_session VALUES('inbox/billing/orders',7,'host:16884:34:ad7b7507-71dc',NULL,NULL,NULL,NULL);
INSERT INTO holdfast_inbox_session VALUES('inbox/kitchen/tickets',0,'host:16884:35:ad7b7507-71dc',NULL,NULL,NULL,NULL);
INSERT INTO holdfast_inbox_session VALUES('inbox/kitchen/tickets',1,'host:16884:35:ad7b7507-71dc',NULL,NULL,NULL,NULL);
INSERT INTO holdfast_inbox_session VALUES('inbox/kitchen/tickets',2,'host:16884:35:ad7b7507-71dc',NULL,NULL,NULL,NULL);
INSERT INTO holdfast_inbox_session VALUES('inbox/kitchen/tickets',3,'host:16884:35:ad7b7507-71dc',NULL,NULL,NULL,NULL);
INSERT INTO holdfast_inbox_session VALUES('inbox/kitchen/tickets',4,'host:16884:35:ad7b7507-71dc',NULL,NULL,NULL,NULL);
INSERT INTO holdfast_inbox_session VALUES('inbox/kitchen/tickets',5,'host:16884:35:ad7b7507-71dc',NULL,NULL,NULL,NULL);
INSERT INTO holdfast_inbox_session VALUES('inbox/kitchen/tickets',6,'host:16884:35:ad7b7507-71dc',NULL,NULL,NULL,NULL);
INSERT INTO holdfast_inbox_session VALUES('inbox/kitchen/tickets',7,'host:16884:35:ad7b7507-71dc',NULL,NULL,NULL,NULL);
INSERT INTO holdfast_inbox_session VALUES('inbox/sagas/replies',0,'host:16884:36:ad7b7507-71dc',NULL,NULL,NULL,NULL);
INSERT INTO holdfast_inbox_session VALUES('inbox/sagas/replies',1,'host:16884:36:ad7b7507-71dc',NULL,NULL,NULL,NULL);
INSERT INTO holdfast_inbox_session VALUES('inbox/sagas/replies',2,'host:16884:36:ad7b7507-71dc',NULL,NULL,NULL,NULL);
INSERT INTO holdfast_inbox_session VALUES('inbox/sagas/replies',3,'host:16884:36:ad7b7507-71dc',NULL,NULL,NULL,NULL);
INSERT INTO holdfast_inbox_session VALUES('inbox/sagas/replies',4,'host:16884:36:ad7b7507-71dc',NULL,NULL,NULL,NULL);
INSERT INTO holdfast_inbox_session VALUES('inbox/sagas/replies',5,'host:16884:36:ad7b7507-71dc',NULL,NULL,NULL,NULL);
INSERT INTO holdfast_inbox_session VALUES('inbox/sagas/replies',6,'host:16884:36:ad7b7507-71dc',NULL,NULL,NULL,NULL);
INSERT INTO holdfast_inbox_session VALUES('inbox/sagas/replies',7,'host:16884:36:ad7b7507-71dc',NULL,NULL,NULL,NULL);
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
INSERT INTO holdfast_inbox_parked VALUES('inbox/billing','orders',1,'key parked',1799541177766001,2,1799541177688,1799591185766,'1799541177657','parked','parked','{"holdfast-retention":"315360000000,"}','{"type":"placed","data":{"key":"parked","name":"parked"}}','{"group":"ad87ef1434","headline":"the service fails","name":"Error","message":"the service fails"}',0,0,NULL);
INSERT INTO holdfast_inbox_parked VALUES('inbox/billing','orders',1,'key parked',1799541177766002,1,1799541177688,1799541177809,'1799541177657','behind','parked','{"holdfast-retention":"315360000000,"}','{"type":"placed","data":{"key":"parked","name":"behind"}}',NULL,0,0,NULL);
CREATE TABLE IF NOT EXISTS "holdfast_queue_head" (
  id integer primary key,
  next_offset integer not null default 0,
  broker text
) without rowid;
INSERT INTO holdfast_queue_head VALUES(1,9,NULL);
CREATE TABLE IF NOT EXISTS "holdfast_queue_topic" (
  topic text primary key,
  removed integer not null,
  first_offset integer not null default 0
, erased integer);
INSERT INTO holdfast_queue_topic VALUES('orders',0,0,0);
INSERT INTO holdfast_queue_topic VALUES('members',1,0,1);
INSERT INTO holdfast_queue_topic VALUES('tickets',0,0,0);
INSERT INTO holdfast_queue_topic VALUES('replies',0,0,0);
CREATE TABLE IF NOT EXISTS "holdfast_queue_group" (
  id integer primary key,
  topic text not null,
  group_name text not null,
  partitions integer not null,
  store_mark text,
  rejected_mark text,
  unique (topic, group_name)
);
INSERT INTO holdfast_queue_group VALUES(58769214479680,'replies','sagas',8,'376acc1d4f1e9a0a53067697020a7658.0',NULL);
INSERT INTO holdfast_queue_group VALUES(66485767953657,'orders','billing',8,'376acc1d4f1e9a0a53067697020a7658.0',NULL);
INSERT INTO holdfast_queue_group VALUES(98477059069947,'members','greet',8,'376acc1d4f1e9a0a53067697020a7658.0',NULL);
INSERT INTO holdfast_queue_group VALUES(118195174060070,'orders','mail',8,'376acc1d4f1e9a0a53067697020a7658.0',NULL);
INSERT INTO holdfast_queue_group VALUES(123958442925523,'tickets','kitchen',8,'376acc1d4f1e9a0a53067697020a7658.0',NULL);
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
  uses_broker smallint not null default 0, code_hash text,
  primary key (topic, name)
);
INSERT INTO holdfast_consumer VALUES('orders','mail','mail',0,NULL,NULL,0,NULL,NULL,0,'TaBtTxR5ldzt_EUfaUiip19R-fGa58eS7biWlQ104D8');
INSERT INTO holdfast_consumer VALUES('members','greet','greet',0,NULL,NULL,0,NULL,NULL,0,'2sioaee4rWe7F2PfGD1YXQ7zQO9Lc1OZXUhCtD3_9Cg');
INSERT INTO holdfast_consumer VALUES('orders','billing','billing',0,NULL,NULL,0,NULL,NULL,0,'TaBtTxR5ldzt_EUfaUiip19R-fGa58eS7biWlQ104D8');
INSERT INTO holdfast_consumer VALUES('tickets','kitchen','kitchen',0,NULL,NULL,0,NULL,NULL,0,NULL);
INSERT INTO holdfast_consumer VALUES('replies','sagas','sagas',0,NULL,NULL,0,NULL,NULL,0,NULL);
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
INSERT INTO holdfast_queue_message VALUES(0,1799541177456,1799541177478,15,1,'members','ea81e93e-659b-4994-97eb-cc58e08b7a35','club','{"type":"joined","data":"ada"}','{"holdfast-retention":"31557600000000,","holdfast-subject":"_e5DDUC9V97qwYbNl5ADPQ"}',NULL);
INSERT INTO holdfast_queue_message VALUES(1,1799541177457,1799541177478,15,1,'members','58455e57-54b8-40b6-a885-29113c5773c2','club','{"type":"joined","data":"bob"}','{"holdfast-retention":"31557600000000,","holdfast-subject":"gbY32PzSxtpjWeaWMROhFw"}',NULL);
INSERT INTO holdfast_queue_message VALUES(3,1799541177655,1799541177688,13,0,'orders','handled','handled','{"type":"placed","data":{"key":"handled","name":"handled"}}','{"holdfast-retention":"315360000000,"}',NULL);
INSERT INTO holdfast_queue_message VALUES(4,1799541177656,1799541177688,7,0,'orders','dead','dead','{"type":"placed","data":{"key":"dead","name":"dead"}}','{"holdfast-retention":"315360000000,"}',NULL);
INSERT INTO holdfast_queue_message VALUES(5,1799541177657,1799541177688,9,0,'orders','parked','parked','{"type":"placed","data":{"key":"parked","name":"parked"}}','{"holdfast-retention":"315360000000,"}',NULL);
INSERT INTO holdfast_queue_message VALUES(6,1799541177657,1799541177688,9,0,'orders','behind','parked','{"type":"placed","data":{"key":"parked","name":"behind"}}','{"holdfast-retention":"315360000000,"}',NULL);
INSERT INTO holdfast_queue_message VALUES(7,1799541177843,1799541177932,11,0,'tickets','asking~1jckwgerl9/cook:do','asking','{"type":"create","data":"asking"}','{"holdfast-reply-topic":"replies","holdfast-saga":"asking~1jckwgerl9","holdfast-step":"cook","holdfast-phase":"do","holdfast-epoch":"1"}',NULL);
INSERT INTO holdfast_queue_message VALUES(8,1799541177843,1799541177932,15,0,'tickets','cancelled~1xzah7slpg/cook:do','cancelled','{"type":"create","data":"cancelled"}','{"holdfast-reply-topic":"replies","holdfast-saga":"cancelled~1xzah7slpg","holdfast-step":"cook","holdfast-phase":"do","holdfast-epoch":"1"}',NULL);
CREATE TABLE IF NOT EXISTS "holdfast_queue_pending" (
  group_id integer not null,
  log_offset integer not null,
  appended_at_ms integer not null,
  partition_no integer not null,
  primary key (group_id, partition_no, log_offset)
) without rowid;
INSERT INTO holdfast_queue_pending VALUES(118195174060070,5,1799541177688,1);
INSERT INTO holdfast_queue_pending VALUES(118195174060070,6,1799541177688,1);
INSERT INTO holdfast_queue_pending VALUES(118195174060070,3,1799541177688,5);
INSERT INTO holdfast_queue_pending VALUES(118195174060070,4,1799541177688,7);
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
INSERT INTO holdfast_lock VALUES('audit',1799541177559000,'[]',1799541177559,499873);
INSERT INTO holdfast_lock VALUES('import',1799541177965000,'[{"holder":"host:16884:31:ad7b7507-71dc/1","mode":"exclusive","limit":1,"leftMs":5000,"ageMs":0,"behind":0}]',1799541177965,499873);
CREATE TABLE IF NOT EXISTS "holdfast_id_counter" (
  name text not null,
  instance integer not null,
  next_sequence integer not null,
  server_run integer, permutation_key text,
  primary key (name, instance)
) without rowid;
INSERT INTO holdfast_id_counter VALUES('ids',0,0,NULL,'0xa46c8f5d37b3c9ab');
INSERT INTO holdfast_id_counter VALUES('ids',1,1034098614375,0,NULL);
INSERT INTO holdfast_id_counter VALUES('members',0,4096,0,'0xad9f58aec050c4a7');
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
, has_compensation integer, progress text, progress_order integer, key_concurrency integer, key_rate integer, subject text, order_number integer, is_behind smallint, is_unseen smallint, throttled_until_ms integer);
INSERT INTO holdfast_work VALUES(255504889364858,1799541177460,NULL,NULL,NULL,315360000000,NULL,0,0,0,'hold ada','hold','saga',NULL,NULL,NULL,'UasgyMy6UneiQwwl','"ada"',NULL,NULL,NULL,1,0,0,1,0,0,0,0,NULL,NULL,NULL,NULL,1799541177519,1799541177494,1,'host:16884:22:ad7b7507-71dc',NULL,NULL,'forward','signal','[{"for":"signal","name":"paid"}]',NULL,NULL,NULL,1,'{"url":"https://pay.example/ada"}',16777217,NULL,NULL,'ada',NULL,NULL,NULL,NULL);
INSERT INTO holdfast_work VALUES(50618673015068,1799541177461,NULL,NULL,NULL,315360000000,NULL,0,0,0,'4ab157b8-719a-434b-a5a8-0a21133001d0','digest','job',NULL,'ada',NULL,'UasgyMy6UneiQwwl','"ada"',NULL,NULL,NULL,1,0,0,0,0,0,0,0,NULL,NULL,NULL,1799627577461,NULL,NULL,0,NULL,NULL,NULL,'forward',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,2,2,'ada',NULL,NULL,NULL,NULL);
INSERT INTO holdfast_work VALUES(152110506963651,1799541177462,NULL,NULL,NULL,315360000000,NULL,0,0,0,'digest bob','digest','job',NULL,'bob',NULL,'STpRCJgAmLG2IY-U','"bob"',NULL,NULL,NULL,1,0,0,1,0,0,0,0,NULL,NULL,NULL,NULL,NULL,1799541177494,1,'host:16884:22:ad7b7507-71dc',NULL,1799541177503,'completed',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,1,1,'bob',NULL,NULL,NULL,NULL);
INSERT INTO holdfast_work VALUES(125636486939188,1799541177563,NULL,NULL,NULL,315360000000,NULL,0,0,0,'hold cy','hold','saga',NULL,NULL,NULL,'90rDAp9T7k03Ubls','"cy"',NULL,NULL,NULL,1,0,0,0,1,0,0,0,NULL,NULL,NULL,1799541177563,NULL,NULL,0,NULL,NULL,NULL,'forward',NULL,NULL,NULL,NULL,NULL,1,NULL,NULL,NULL,NULL,'cy',NULL,NULL,NULL,NULL);
INSERT INTO holdfast_work VALUES(147369265221642,1799541177566,NULL,NULL,NULL,315360000000,NULL,0,0,0,'204ba53e-eac3-4258-9707-bf3e450f7cf0','deliver','job',NULL,'ada',NULL,'ezzmi2wvfWfa5CEO','"a"',NULL,NULL,NULL,1,0,0,1,0,0,0,0,NULL,NULL,NULL,NULL,NULL,1799541177609,1,'host:16884:25:ad7b7507-71dc',NULL,1799541177614,'completed',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,1799541177566000,NULL,0,NULL);
INSERT INTO holdfast_work VALUES(122994721681808,1799541177567,NULL,NULL,NULL,315360000000,NULL,0,0,0,'9c5879f1-2437-470a-a453-b4a52b10440f','deliver','job',NULL,'ada',NULL,'IFyX2SSNLNEtscVb','"b"',NULL,NULL,NULL,1,0,0,1,0,0,0,0,NULL,NULL,NULL,1799585124588,1799541177639,1799541177634,1,'host:16884:25:ad7b7507-71dc',NULL,NULL,'forward','retry','[{"for":"retry","name":"run"}]',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,1799541177567000,0,0,NULL);
INSERT INTO holdfast_work VALUES(109769785681257,1799541177568,NULL,NULL,NULL,315360000000,NULL,0,0,0,'23560d1c-13b3-4ccc-81e8-1fe735732165','deliver','job',NULL,'ada',NULL,'d6d8kNGUKhc4hfLJ','"c"',NULL,NULL,NULL,1,0,0,0,1,0,0,0,NULL,NULL,NULL,NULL,NULL,NULL,0,NULL,NULL,NULL,'forward',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,1799541177568000,1,0,NULL);
INSERT INTO holdfast_work VALUES(80935736372883,1799541177570,NULL,NULL,NULL,315360000000,NULL,0,0,0,'stamp 1','stamp','job',NULL,NULL,NULL,'UtxEwnzGwFSBmd5x','"1"',NULL,NULL,NULL,1,0,0,1,0,0,0,0,NULL,NULL,NULL,NULL,NULL,1799541177601,1,'host:16884:25:ad7b7507-71dc',NULL,1799541177617,'completed',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO holdfast_work VALUES(214057595894418,1799541177570,NULL,NULL,NULL,315360000000,NULL,0,0,1,'stamp 2','stamp','job',NULL,NULL,NULL,'vM2oeWneyxyLqPrx','"2"',NULL,NULL,NULL,1,0,0,1,0,0,0,0,NULL,NULL,NULL,NULL,NULL,1799541177601,1,'host:16884:25:ad7b7507-71dc',NULL,1799541177618,'completed',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO holdfast_work VALUES(74769641508057,1799541177570,NULL,NULL,NULL,315360000000,NULL,0,0,2,'stamp 3','stamp','job',NULL,NULL,NULL,'1hXJXnypBkNKEoAx','"3"',NULL,NULL,NULL,1,0,0,1,0,0,0,0,NULL,NULL,NULL,NULL,NULL,1799541177601,1,'host:16884:25:ad7b7507-71dc',NULL,1799541177618,'completed',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO holdfast_work VALUES(266796334876361,1799541177573,NULL,NULL,NULL,315360000000,NULL,0,0,0,'7f2099db-b756-4ba1-b137-e4aa59ba80f0','remind','job',NULL,'ada',NULL,'q7MsEHdqVse9vaCj','{"user":"ada","day":1}',NULL,NULL,NULL,1,0,0,1,0,0,0,0,NULL,NULL,NULL,NULL,NULL,1799541177601,1,'host:16884:25:ad7b7507-71dc',NULL,1799541177609,'completed',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO holdfast_work VALUES(45789880635604,1799541177573,NULL,NULL,NULL,315360000000,NULL,0,0,0,'f4fa2d8d-ff69-42c7-b9f3-89bec63810e7','remind','job',NULL,'bob',NULL,'xCxOaqTRhmqsFANl','{"user":"bob","day":1}',NULL,NULL,NULL,1,0,0,1,0,0,0,0,NULL,NULL,NULL,NULL,NULL,1799541177601,1,'host:16884:25:ad7b7507-71dc',NULL,1799541177613,'completed',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO holdfast_work VALUES(103276372913676,1799541177650,NULL,NULL,NULL,315360000000,NULL,0,0,0,'4c0c095e-f387-413d-8975-eff39d063dd3','deliver','job',NULL,'ada',NULL,'A7cSHT2fnihEXte_','"d"',NULL,NULL,NULL,1,0,0,0,1,0,0,0,NULL,NULL,NULL,NULL,NULL,NULL,0,NULL,NULL,NULL,'forward',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,1799541177650000,1,1,NULL);
INSERT INTO holdfast_work VALUES(235392364069055,1799541177651,NULL,NULL,NULL,315360000000,NULL,0,0,0,'stamp 4','stamp','job',NULL,NULL,NULL,'9EMVYEUVk9tPp_SQ','"4"',NULL,NULL,NULL,1,0,0,0,1,0,0,0,NULL,NULL,NULL,1799541177651,NULL,NULL,0,NULL,NULL,NULL,'forward',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO holdfast_work VALUES(170186453103604,1799541177651,NULL,NULL,NULL,315360000000,NULL,0,0,1,'stamp 5','stamp','job',NULL,NULL,NULL,'d6c7XwsUZOxzUxZj','"5"',NULL,NULL,NULL,1,0,0,0,1,0,0,0,NULL,NULL,NULL,1799541177651,NULL,NULL,0,NULL,NULL,NULL,'forward',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO holdfast_work VALUES(148691230072348,1799541177653,NULL,NULL,NULL,315360000000,NULL,0,0,0,'58ff1e9c-7201-4a04-bbb1-a0a4ac783a98','remind','job',NULL,'ada',NULL,'WqEMXemdXeHbKQ-U','{"user":"ada","day":2}',NULL,NULL,NULL,1,0,0,0,2,0,0,0,NULL,NULL,NULL,1799541177653,NULL,NULL,0,NULL,NULL,NULL,'forward',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,1799627577601);
INSERT INTO holdfast_work VALUES(189561979019369,1799541177653,NULL,NULL,NULL,315360000000,NULL,0,0,0,'fe3ffd29-cf9e-4553-bea4-8a465d14b026','remind','job',NULL,'bob',NULL,'XNYQ_ZvYeX4wZ3Y8','{"user":"bob","day":2}',NULL,NULL,NULL,1,0,0,0,2,0,0,0,NULL,NULL,NULL,1799541177653,NULL,NULL,0,NULL,NULL,NULL,'forward',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,1799627577601);
INSERT INTO holdfast_work VALUES(176497027505596,1799541177661,NULL,NULL,NULL,315360000000,NULL,0,0,0,'completed','checkout','saga',NULL,NULL,NULL,'jKfSbg1zaAx6lvfY','"completed"',NULL,NULL,NULL,1,0,0,1,0,0,0,0,NULL,NULL,NULL,NULL,NULL,1799541177702,1,'host:16884:26:ad7b7507-71dc',NULL,1799541177853,'completed',NULL,NULL,'{"at":{"$holdfast":"Date","value":"1970-01-01T00:00:00.000Z"},"cents":{"$holdfast":"bigint","value":"1152921504606846976"},"tags":{"$holdfast":"Set","value":["é"]},"bytes":{"$holdfast":"Uint8Array","value":"AP8="}}',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO holdfast_work VALUES(194859062837287,1799541177662,NULL,NULL,NULL,315360000000,NULL,0,0,0,'sleeping','checkout','saga',NULL,NULL,NULL,'vtU38ODCjkEJXXvN','"sleeping"',NULL,NULL,NULL,1,0,0,1,0,0,0,0,NULL,NULL,NULL,1799627577830,1799541177853,1799541177702,1,'host:16884:26:ad7b7507-71dc',NULL,NULL,'forward','timer','[{"for":"timer","name":"wait"}]',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO holdfast_work VALUES(160461697486070,1799541177662,NULL,NULL,NULL,315360000000,NULL,0,0,0,'parent','checkout','saga',NULL,NULL,NULL,'Z9cwxzeiDFobfrmb','"parent"',NULL,NULL,NULL,1,0,0,1,0,0,0,0,NULL,NULL,NULL,NULL,1799541177856,1799541177702,1,'host:16884:26:ad7b7507-71dc',NULL,NULL,'forward','child','[{"for":"child","name":"parent/child"}]',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO holdfast_work VALUES(260375781262204,1799541177662,NULL,NULL,NULL,315360000000,NULL,0,0,0,'waiting','checkout','saga',NULL,NULL,NULL,'Wem_IMAoB8PLYXod','"waiting"',NULL,NULL,NULL,1,0,0,1,0,0,0,0,NULL,NULL,NULL,NULL,1799541177853,1799541177702,1,'host:16884:26:ad7b7507-71dc',NULL,NULL,'forward','signal','[{"for":"signal","name":"approved"}]',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO holdfast_work VALUES(81122447754079,1799541177663,NULL,NULL,NULL,315360000000,NULL,0,0,0,'signalled','checkout','saga',NULL,NULL,NULL,'MVHkhBTzvk0oRRp5','"signalled"',NULL,NULL,NULL,1,0,0,1,0,0,0,0,NULL,NULL,NULL,NULL,1799541177853,1799541177702,1,'host:16884:26:ad7b7507-71dc',NULL,NULL,'forward','signal','[{"for":"signal","name":"approved"}]',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO holdfast_work VALUES(156146913006381,1799541177663,NULL,NULL,NULL,315360000000,NULL,0,0,0,'asking','checkout','saga',NULL,NULL,NULL,'NSsBwZpdteKzNkN8','"asking"',NULL,NULL,NULL,1,0,0,1,0,0,0,0,NULL,NULL,NULL,NULL,1799541177853,1799541177702,1,'host:16884:26:ad7b7507-71dc',NULL,NULL,'forward','reply','[{"for":"reply","name":"cook"}]',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO holdfast_work VALUES(197422138197988,1799541177664,NULL,NULL,NULL,315360000000,NULL,0,0,0,'cancelled','checkout','saga',NULL,NULL,NULL,'Mv01wqzc6cDmFihD','"cancelled"',NULL,NULL,NULL,1,0,0,1,0,0,0,0,NULL,NULL,NULL,NULL,1799541177853,1799541177702,1,'host:16884:26:ad7b7507-71dc',NULL,NULL,'forward','reply','[{"for":"reply","name":"cook"}]',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO holdfast_work VALUES(170592444002029,1799541177665,NULL,NULL,NULL,315360000000,NULL,0,0,0,'retrying','checkout','saga',NULL,NULL,NULL,'h9hbsnjpM2VrNDb-','"retrying"',NULL,NULL,NULL,1,0,0,1,0,0,0,0,NULL,NULL,NULL,1799624520675,1799541177853,1799541177702,1,'host:16884:26:ad7b7507-71dc',NULL,NULL,'forward','retry','[{"for":"retry","name":"charge"}]',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO holdfast_work VALUES(187843738178715,1799541177667,NULL,NULL,NULL,315360000000,NULL,0,0,0,'compensating','checkout','saga',NULL,NULL,NULL,'vrutQc-XKEoNYDf3','"compensating"',NULL,NULL,NULL,1,0,0,1,0,0,0,0,NULL,NULL,NULL,1799608465121,1799541177856,1799541177702,1,'host:16884:26:ad7b7507-71dc',NULL,NULL,'compensating','retry','[{"for":"retry","name":"reserve"}]',NULL,'{"group":"ee5110bacb","headline":"out of stock","name":"Error","message":"out of stock"}',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO holdfast_work VALUES(247754935197151,1799541177667,NULL,NULL,NULL,315360000000,NULL,0,0,0,'stuck','checkout','saga',NULL,NULL,NULL,'8GKjV9dYpOPYHu5z','"stuck"',NULL,NULL,NULL,1,0,0,1,0,0,0,0,NULL,NULL,NULL,NULL,NULL,1799541177702,1,'host:16884:26:ad7b7507-71dc',NULL,NULL,'stuck',NULL,NULL,NULL,'{"group":"ad87ef1434","headline":"the compensation of step \"reserve\" failed: the service fails","name":"Error","message":"the service fails","during":"the compensation of step \"reserve\"","position":"0","phase":"compensate"}','ad87ef1434',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO holdfast_work VALUES(146136791912375,1799541177668,NULL,NULL,NULL,315360000000,NULL,0,0,0,'delayed','checkout','saga',NULL,NULL,NULL,'JZxj9vS9O1HIWokS','"delayed"',NULL,NULL,NULL,1,0,0,0,0,0,0,0,NULL,NULL,NULL,1799627577668,NULL,NULL,0,NULL,NULL,NULL,'forward',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO holdfast_work VALUES(4601278840610,1799541177669,NULL,NULL,NULL,NULL,NULL,0,0,0,'250fa740-7c13-4147-82c3-53a3887af57a','index','saga',NULL,NULL,'page','hBSe1SrjMv-5LVbU','"last"',NULL,NULL,'debounce',1,0,0,0,0,0,0,0,NULL,NULL,NULL,1799627577670,NULL,NULL,0,NULL,NULL,NULL,'forward',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO holdfast_work VALUES(188878391133436,1799541177843,NULL,160461697486070,NULL,315360000000,NULL,0,0,0,'parent/child','child','saga','parent',NULL,NULL,'K-iMpCQsduglOsYk','null',NULL,NULL,NULL,1,0,0,1,0,0,0,0,NULL,NULL,NULL,1799627577855,1799541177861,1799541177854,1,'host:16884:26:ad7b7507-71dc',NULL,NULL,'forward','timer','[{"for":"timer","name":"wait"}]',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO holdfast_work VALUES(72597175421073,1799541178021,NULL,NULL,NULL,315360000000,NULL,0,0,0,'crashed','checkout','saga',NULL,NULL,NULL,'oWISMgFX5keyYUOa','"crashed"',NULL,NULL,NULL,1,0,0,1,1,0,0,0,NULL,NULL,NULL,1799541178021,NULL,1799541178021,1,'host:16884:32:ad7b7507-71dc',1,NULL,'forward',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO holdfast_work VALUES(23988688221318,1799541178038,NULL,NULL,NULL,315360000000,NULL,0,0,0,'new','checkout','saga',NULL,NULL,NULL,'CDgtwqxAhKDGwSZg','"new"',NULL,NULL,NULL,1,0,0,1,1,0,0,0,NULL,NULL,NULL,1799541178038,NULL,1799541178038,1,'host:16884:32:ad7b7507-71dc',1,NULL,'forward',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL);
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
INSERT INTO holdfast_work_call VALUES(45789880635604,1799541177604,1,0,0,'0/note','job-transaction','note',NULL,NULL,0,0,0,1,0,'done','1',NULL,NULL,NULL,NULL,1799541177612,NULL);
INSERT INTO holdfast_work_call VALUES(72597175421073,1799541178024,1,0,0,'0','transaction','reserve',NULL,NULL,0,0,2,1,0,'done','{"at":{"$holdfast":"Date","value":"1970-01-01T00:00:00.000Z"},"cents":{"$holdfast":"bigint","value":"1152921504606846976"},"tags":{"$holdfast":"Set","value":["é"]},"bytes":{"$holdfast":"Uint8Array","value":"AP8="}}',NULL,NULL,NULL,NULL,1799541178025,NULL);
INSERT INTO holdfast_work_call VALUES(72597175421073,1799541178027,2,0,2,'1','step','charge',NULL,NULL,0,0,0,0,0,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO holdfast_work_call VALUES(74769641508057,1799541177604,1,0,0,'0/#batch','job-transaction','#batch',NULL,NULL,0,0,0,1,0,'done',NULL,NULL,NULL,NULL,NULL,1799541177615,NULL);
INSERT INTO holdfast_work_call VALUES(80935736372883,1799541177603,1,0,0,'0/#batch','job-transaction','#batch',NULL,NULL,0,0,0,1,0,'done',NULL,NULL,NULL,NULL,NULL,1799541177605,NULL);
INSERT INTO holdfast_work_call VALUES(81122447754079,1799541177745,1,0,0,'0','transaction','reserve',NULL,NULL,0,0,2,1,0,'done','{"at":{"$holdfast":"Date","value":"1970-01-01T00:00:00.000Z"},"cents":{"$holdfast":"bigint","value":"1152921504606846976"},"tags":{"$holdfast":"Set","value":["é"]},"bytes":{"$holdfast":"Uint8Array","value":"AP8="}}',NULL,NULL,NULL,NULL,1799541177796,NULL);
INSERT INTO holdfast_work_call VALUES(81122447754079,1799541177799,2,0,2,'1','step','charge',NULL,NULL,0,0,3,1,0,'done',NULL,NULL,NULL,NULL,NULL,1799541177828,NULL);
INSERT INTO holdfast_work_call VALUES(81122447754079,1799541177830,3,0,3,'2','receive','approved',NULL,NULL,0,0,0,0,0,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO holdfast_work_call VALUES(122994721681808,1799541177635,1,0,0,'0','step','run',NULL,NULL,1,1,0,0,0,'failed',NULL,'{"group":"ad87ef1434","headline":"the service fails","name":"Error","message":"the service fails"}','{"group":"ad87ef1434","headline":"an attempt failed: the service fails","name":"Error","message":"the service fails","during":"an attempt","phase":"do","sinceMs":1799541177637}','[{"phase":"do","beganAtMs":1799541177635,"retryAtMs":1799585124588,"endedAtMs":1799541177636,"worker":"host:16884:25:ad7b7507-71dc","number":1,"error":{"name":"Error","headline":"the service fails"}}]',1799585124588,NULL,NULL);
INSERT INTO holdfast_work_call VALUES(147369265221642,1799541177611,1,0,0,'0/note','job-transaction','note',NULL,NULL,0,0,0,1,0,'done','1',NULL,NULL,NULL,NULL,1799541177613,NULL);
INSERT INTO holdfast_work_call VALUES(152110506963651,1799541177498,1,0,0,'0/send','job-transaction','send',NULL,NULL,0,0,0,1,0,'done','1',NULL,NULL,NULL,NULL,1799541177502,NULL);
INSERT INTO holdfast_work_call VALUES(156146913006381,1799541177748,1,0,0,'0','transaction','reserve',NULL,NULL,0,0,2,1,0,'done','{"at":{"$holdfast":"Date","value":"1970-01-01T00:00:00.000Z"},"cents":{"$holdfast":"bigint","value":"1152921504606846976"},"tags":{"$holdfast":"Set","value":["é"]},"bytes":{"$holdfast":"Uint8Array","value":"AP8="}}',NULL,NULL,NULL,NULL,1799541177804,NULL);
INSERT INTO holdfast_work_call VALUES(156146913006381,1799541177806,2,0,2,'1','step','charge',NULL,NULL,0,0,3,1,0,'done',NULL,NULL,NULL,NULL,NULL,1799541177828,NULL);
INSERT INTO holdfast_work_call VALUES(156146913006381,1799541177832,3,0,3,'2','message','cook',NULL,'NSsBwZpdteKzNkN8',0,0,0,0,0,NULL,'"asking"',NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO holdfast_work_call VALUES(160461697486070,1799541177740,1,0,0,'0','transaction','reserve',NULL,NULL,0,0,2,1,0,'done','{"at":{"$holdfast":"Date","value":"1970-01-01T00:00:00.000Z"},"cents":{"$holdfast":"bigint","value":"1152921504606846976"},"tags":{"$holdfast":"Set","value":["é"]},"bytes":{"$holdfast":"Uint8Array","value":"AP8="}}',NULL,NULL,NULL,NULL,1799541177780,NULL);
INSERT INTO holdfast_work_call VALUES(160461697486070,1799541177781,2,0,2,'1','step','charge',NULL,NULL,0,0,3,1,0,'done',NULL,NULL,NULL,NULL,NULL,1799541177828,NULL);
INSERT INTO holdfast_work_call VALUES(160461697486070,1799541177832,3,0,3,'2','child','child',NULL,'K-iMpCQsduglOsYk',0,0,0,0,0,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO holdfast_work_call VALUES(170592444002029,1799541177754,1,0,0,'0','transaction','reserve',NULL,NULL,0,0,2,1,0,'done','{"at":{"$holdfast":"Date","value":"1970-01-01T00:00:00.000Z"},"cents":{"$holdfast":"bigint","value":"1152921504606846976"},"tags":{"$holdfast":"Set","value":["é"]},"bytes":{"$holdfast":"Uint8Array","value":"AP8="}}',NULL,NULL,NULL,NULL,1799541177816,NULL);
INSERT INTO holdfast_work_call VALUES(170592444002029,1799541177817,2,0,2,'1','step','charge',NULL,NULL,1,1,0,0,0,'failed',NULL,'{"group":"ad87ef1434","headline":"the service fails","name":"Error","message":"the service fails"}','{"group":"ad87ef1434","headline":"step \"charge\" failed: the service fails","name":"Error","message":"the service fails","during":"step \"charge\"","phase":"do","sinceMs":1799541177828}','[{"phase":"do","beganAtMs":1799541177826,"retryAtMs":1799624520675,"endedAtMs":1799541177827,"worker":"host:16884:26:ad7b7507-71dc","number":1,"error":{"name":"Error","headline":"the service fails"}}]',1799624520675,NULL,NULL);
INSERT INTO holdfast_work_call VALUES(176497027505596,1799541177734,1,0,0,'0','transaction','reserve',NULL,NULL,0,0,2,1,0,'done','{"at":{"$holdfast":"Date","value":"1970-01-01T00:00:00.000Z"},"cents":{"$holdfast":"bigint","value":"1152921504606846976"},"tags":{"$holdfast":"Set","value":["é"]},"bytes":{"$holdfast":"Uint8Array","value":"AP8="}}',NULL,NULL,NULL,NULL,1799541177767,NULL);
INSERT INTO holdfast_work_call VALUES(176497027505596,1799541177770,2,0,2,'1','step','charge',NULL,NULL,0,0,3,1,0,'done',NULL,NULL,NULL,NULL,NULL,1799541177828,NULL);
INSERT INTO holdfast_work_call VALUES(176497027505596,1799541177832,3,0,3,'2','transaction','ship',NULL,NULL,0,0,5,1,0,'done','1',NULL,NULL,NULL,NULL,1799541177848,NULL);
INSERT INTO holdfast_work_call VALUES(187843738178715,1799541177831,3,0,0,'#compensate','compensate','',NULL,NULL,0,0,0,1,0,'done','{"kind":"failed","error":{"group":"ee5110bacb","headline":"out of stock","name":"Error","message":"out of stock"}}',NULL,NULL,NULL,NULL,1799541177831,NULL);
INSERT INTO holdfast_work_call VALUES(187843738178715,1799541177757,1,0,0,'0','transaction','reserve',NULL,NULL,1,1,2,1,0,'done','{"at":{"$holdfast":"Date","value":"1970-01-01T00:00:00.000Z"},"cents":{"$holdfast":"bigint","value":"1152921504606846976"},"tags":{"$holdfast":"Set","value":["é"]},"bytes":{"$holdfast":"Uint8Array","value":"AP8="}}',NULL,'{"group":"ad87ef1434","headline":"the compensation of step \"reserve\" failed: the service fails","name":"Error","message":"the service fails","during":"the compensation of step \"reserve\"","phase":"compensate","sinceMs":1799541177850}','[{"phase":"compensate","beganAtMs":1799541177847,"retryAtMs":1799608465121,"endedAtMs":1799541177850,"worker":"host:16884:26:ad7b7507-71dc","number":1,"error":{"name":"Error","headline":"the service fails"}}]',1799608465121,1799541177820,NULL);
INSERT INTO holdfast_work_call VALUES(187843738178715,1799541177822,2,0,2,'1','step','charge',NULL,NULL,0,0,3,1,0,'done',NULL,NULL,NULL,NULL,NULL,1799541177828,NULL);
INSERT INTO holdfast_work_call VALUES(188878391133436,1799541177855,1,0,0,'0','sleep','wait',NULL,NULL,0,0,0,1,0,'done',NULL,NULL,NULL,NULL,1799627577855,1799541177855,NULL);
INSERT INTO holdfast_work_call VALUES(194859062837287,1799541177737,1,0,0,'0','transaction','reserve',NULL,NULL,0,0,2,1,0,'done','{"at":{"$holdfast":"Date","value":"1970-01-01T00:00:00.000Z"},"cents":{"$holdfast":"bigint","value":"1152921504606846976"},"tags":{"$holdfast":"Set","value":["é"]},"bytes":{"$holdfast":"Uint8Array","value":"AP8="}}',NULL,NULL,NULL,NULL,1799541177774,NULL);
INSERT INTO holdfast_work_call VALUES(194859062837287,1799541177776,2,0,2,'1','step','charge',NULL,NULL,0,0,3,1,0,'done',NULL,NULL,NULL,NULL,NULL,1799541177828,NULL);
INSERT INTO holdfast_work_call VALUES(194859062837287,1799541177830,3,0,3,'2','sleep','wait',NULL,NULL,0,0,0,1,0,'done',NULL,NULL,NULL,NULL,1799627577830,1799541177830,NULL);
INSERT INTO holdfast_work_call VALUES(197422138197988,1799541177751,1,0,0,'0','transaction','reserve',NULL,NULL,0,0,2,1,0,'done','{"at":{"$holdfast":"Date","value":"1970-01-01T00:00:00.000Z"},"cents":{"$holdfast":"bigint","value":"1152921504606846976"},"tags":{"$holdfast":"Set","value":["é"]},"bytes":{"$holdfast":"Uint8Array","value":"AP8="}}',NULL,NULL,NULL,NULL,1799541177812,NULL);
INSERT INTO holdfast_work_call VALUES(197422138197988,1799541177813,2,0,2,'1','step','charge',NULL,NULL,0,0,3,1,0,'done',NULL,NULL,NULL,NULL,NULL,1799541177828,NULL);
INSERT INTO holdfast_work_call VALUES(197422138197988,1799541177832,3,0,3,'2','message','cook',NULL,'Mv01wqzc6cDmFihD',0,0,0,0,0,NULL,'"cancelled"',NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO holdfast_work_call VALUES(214057595894418,1799541177604,1,0,0,'0/#batch','job-transaction','#batch',NULL,NULL,0,0,0,1,0,'done',NULL,NULL,NULL,NULL,NULL,1799541177610,NULL);
INSERT INTO holdfast_work_call VALUES(247754935197151,1799541177832,3,0,0,'#compensate','compensate','',NULL,NULL,0,0,0,1,0,'done','{"kind":"failed","error":{"group":"ee5110bacb","headline":"out of stock","name":"Error","message":"out of stock"}}',NULL,NULL,NULL,NULL,1799541177832,NULL);
INSERT INTO holdfast_work_call VALUES(247754935197151,1799541177761,1,0,0,'0','transaction','reserve',NULL,NULL,1,0,2,1,0,'done','{"at":{"$holdfast":"Date","value":"1970-01-01T00:00:00.000Z"},"cents":{"$holdfast":"bigint","value":"1152921504606846976"},"tags":{"$holdfast":"Set","value":["é"]},"bytes":{"$holdfast":"Uint8Array","value":"AP8="}}',NULL,'{"group":"ad87ef1434","headline":"the compensation of step \"reserve\" failed: the service fails","name":"Error","message":"the service fails","during":"the compensation of step \"reserve\"","phase":"compensate","sinceMs":1799541177851}','[{"phase":"compensate","beganAtMs":1799541177847,"endedAtMs":1799541177851,"worker":"host:16884:26:ad7b7507-71dc","number":1,"error":{"name":"Error","headline":"the service fails"}}]',NULL,1799541177822,NULL);
INSERT INTO holdfast_work_call VALUES(247754935197151,1799541177823,2,0,2,'1','step','charge',NULL,NULL,0,0,3,1,0,'done',NULL,NULL,NULL,NULL,NULL,1799541177828,NULL);
INSERT INTO holdfast_work_call VALUES(255504889364858,1799541177499,1,0,0,'0','receive','paid',NULL,NULL,0,0,0,0,0,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO holdfast_work_call VALUES(260375781262204,1799541177743,1,0,0,'0','transaction','reserve',NULL,NULL,0,0,2,1,0,'done','{"at":{"$holdfast":"Date","value":"1970-01-01T00:00:00.000Z"},"cents":{"$holdfast":"bigint","value":"1152921504606846976"},"tags":{"$holdfast":"Set","value":["é"]},"bytes":{"$holdfast":"Uint8Array","value":"AP8="}}',NULL,NULL,NULL,NULL,1799541177785,NULL);
INSERT INTO holdfast_work_call VALUES(260375781262204,1799541177787,2,0,2,'1','step','charge',NULL,NULL,0,0,3,1,0,'done',NULL,NULL,NULL,NULL,NULL,1799541177828,NULL);
INSERT INTO holdfast_work_call VALUES(260375781262204,1799541177830,3,0,3,'2','receive','approved',NULL,NULL,0,0,0,0,0,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO holdfast_work_call VALUES(266796334876361,1799541177604,1,0,0,'0/note','job-transaction','note',NULL,NULL,0,0,0,1,0,'done','1',NULL,NULL,NULL,NULL,1799541177607,NULL);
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
INSERT INTO holdfast_work_signal VALUES(1,'signalled',81122447754079,'checkout','approved','d4dbefed-1ba8-4cda-9373-a52bcd6ada11','null',1799541178040,NULL);
INSERT INTO holdfast_work_signal VALUES(2,'cancelled',197422138197988,'checkout','/cancel','ec08c8a1-8ab4-4a95-b844-7b8a677c21ba',NULL,1799541178041,NULL);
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
, subject text);
INSERT INTO holdfast_work_schedule VALUES('digest/ada',1799541177463,'0 4 * * *','UTC','digest','[]',NULL,NULL,1799553600000,NULL,0,1,'ada','"ada"',NULL,'ada');
INSERT INTO holdfast_work_schedule VALUES('digest/bob',1799541177464,'0 4 * * *','UTC','digest','[]',NULL,NULL,1799553600000,NULL,0,1,'bob','"bob"',NULL,'bob');
INSERT INTO holdfast_work_schedule VALUES('report',1799541177698,'0 3 * * *','UTC','report','[{"cron":"0 3 * * *","timezone":"UTC","workName":"report","owner":"host:16884:32:ad7b7507-71dc","isFunction":true}]',NULL,NULL,1799550000000,NULL,1,0,NULL,NULL,NULL,NULL);
CREATE TABLE IF NOT EXISTS "holdfast_work_runner" (
  name text not null,
  owner text not null,
  kind text not null,
  limits text not null default '{}',
  primary key (name, owner)
) without rowid;
INSERT INTO holdfast_work_runner VALUES('checkout','','saga','{"concurrencyPerWorker":100}');
INSERT INTO holdfast_work_runner VALUES('checkout','host:16884:32:ad7b7507-71dc','saga','{"concurrencyPerWorker":100}');
INSERT INTO holdfast_work_runner VALUES('child','','saga','{"concurrencyPerWorker":100}');
INSERT INTO holdfast_work_runner VALUES('child','host:16884:32:ad7b7507-71dc','saga','{"concurrencyPerWorker":100}');
INSERT INTO holdfast_work_runner VALUES('deliver','','job','{"concurrencyPerWorker":10,"ordered":true}');
INSERT INTO holdfast_work_runner VALUES('digest','','job','{"concurrencyPerKey":"varies","concurrencyPerWorker":10,"ratePerKey":{"limit":"varies","perMs":1000}}');
INSERT INTO holdfast_work_runner VALUES('hold','','saga','{"concurrencyPerWorker":100}');
INSERT INTO holdfast_work_runner VALUES('index','','saga','{"concurrencyPerWorker":100,"rate":{"limit":1,"perMs":1000}}');
INSERT INTO holdfast_work_runner VALUES('index','host:16884:32:ad7b7507-71dc','saga','{"concurrencyPerWorker":100,"rate":{"limit":1,"perMs":1000}}');
INSERT INTO holdfast_work_runner VALUES('remind','','job','{"concurrencyPerWorker":10,"ratePerKey":{"limit":1,"perMs":86400000}}');
INSERT INTO holdfast_work_runner VALUES('report','','schedule','{"concurrencyPerWorker":100}');
INSERT INTO holdfast_work_runner VALUES('report','host:16884:32:ad7b7507-71dc','schedule','{"concurrencyPerWorker":100}');
INSERT INTO holdfast_work_runner VALUES('stamp','','job','{"concurrencyPerWorker":4}');
CREATE TABLE IF NOT EXISTS "holdfast_work_rate_window" (
  rate_key text primary key,
  window_at_ms integer not null,
  window_ms integer not null,
  used integer not null
) without rowid;
INSERT INTO holdfast_work_rate_window VALUES(replace('digest\nbob','\n',char(10)),1799541177495,1000,1);
INSERT INTO holdfast_work_rate_window VALUES(replace('remind\nada','\n',char(10)),1799541177601,86400000,1);
INSERT INTO holdfast_work_rate_window VALUES(replace('remind\nbob','\n',char(10)),1799541177601,86400000,1);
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
, validations integer);
CREATE TABLE IF NOT EXISTS "holdfast_replica_record" (
  collection text not null,
  record_key text not null,
  vector text not null,
  siblings text not null,
  dead integer not null,
  key_hash integer not null,
  digest integer not null,
  changed_at_ms integer not null,
  retention_ms integer not null default 0, is_early integer,
  primary key (collection, record_key)
);
INSERT INTO holdfast_replica_record VALUES('cart','ada','[["berlin~7c_lwMWN",1799541178036001]]','[["berlin~7c_lwMWN",1799541178036001,{"at":"01a2fd033eb5-0000-berlin","value":"soup"}]]',0,20686664205384,171577001816302,1799541178037,0,NULL);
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
INSERT INTO holdfast_replica_epoch VALUES('4e50cc7e-68a1-4c0a-930f-bb74bc304c41',1);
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
INSERT INTO holdfast_replica_change VALUES(301,1,53187883246);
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
INSERT INTO holdfast_audit VALUES('579de619-59dc-48ea-a371-882cb197055d',1799541177558,'ada','data.erase','{"subject":"eve"}','done','{"done":1,"skipped":0,"failed":0,"unknown":0}','[{"id":"1 message with the subject eve","outcome":"done","reason":null}]',NULL,NULL,NULL);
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
INSERT INTO holdfast_history VALUES(1799541120000,'',14,4,2,384,NULL,NULL);
INSERT INTO holdfast_history VALUES(1799541120000,'inbox/greet/members',3,0,0,0,NULL,NULL);
INSERT INTO holdfast_history VALUES(1799541120000,'work/digest',1,0,0,0,NULL,NULL);
INSERT INTO holdfast_history VALUES(1799541120000,'work/deliver',1,1,0,0,NULL,NULL);
INSERT INTO holdfast_history VALUES(1799541120000,'work/hold',0,0,0,384,NULL,NULL);
INSERT INTO holdfast_history VALUES(1799541120000,'work/remind',2,0,0,294,NULL,NULL);
INSERT INTO holdfast_history VALUES(1799541120000,'work/stamp',3,0,0,296,NULL,NULL);
INSERT INTO holdfast_history VALUES(1799541120000,'inbox/billing/orders',1,1,1,259,NULL,NULL);
INSERT INTO holdfast_history VALUES(1799541120000,'inbox/kitchen/tickets',2,0,0,0,NULL,NULL);
INSERT INTO holdfast_history VALUES(1799541120000,'inbox/mail/orders',0,0,0,259,NULL,NULL);
INSERT INTO holdfast_history VALUES(1799541120000,'work/checkout',1,2,1,0,NULL,NULL);
CREATE TABLE IF NOT EXISTS "holdfast_placement" (subject text primary key, value text not null) without rowid;
CREATE TABLE effect (what text, detail text);
INSERT INTO effect VALUES('club digest bob','');
INSERT INTO effect VALUES('club audit','');
INSERT INTO effect VALUES('club member','{"id":"15049877223844139761","sequence":"0"}');
INSERT INTO effect VALUES('post stamp 1','');
INSERT INTO effect VALUES('post remind ada 1','');
INSERT INTO effect VALUES('post stamp 2','');
INSERT INTO effect VALUES('post remind bob 1','');
INSERT INTO effect VALUES('post letter a','');
INSERT INTO effect VALUES('post stamp 3','');
INSERT INTO effect VALUES('request','');
INSERT INTO effect VALUES('completed reserve','');
INSERT INTO effect VALUES('sleeping reserve','');
INSERT INTO effect VALUES('parent reserve','');
INSERT INTO effect VALUES('waiting reserve','');
INSERT INTO effect VALUES('signalled reserve','');
INSERT INTO effect VALUES('asking reserve','');
INSERT INTO effect VALUES('billing handled','');
INSERT INTO effect VALUES('cancelled reserve','');
INSERT INTO effect VALUES('retrying reserve','');
INSERT INTO effect VALUES('compensating reserve','');
INSERT INTO effect VALUES('stuck reserve','');
INSERT INTO effect VALUES('completed ship','');
INSERT INTO effect VALUES('asking cook','["replies","asking~1jckwgerl9","cook"]');
INSERT INTO effect VALUES('cancelled cook','["replies","cancelled~1xzah7slpg","cook"]');
INSERT INTO effect VALUES('crashed reserve','');
INSERT INTO effect VALUES('given','{"key":"7d954830-545f-88a4-b6e4-8852a6368d9e","context":"EtB9RYRIHuKtWhbV.W1siYmVybGlufjdjX2x3TVdOIiwxNzk5NTQxMTc4MDM2MDAxXV0","id":"15895442889035884216","token":"1799541177965000"}');
DELETE FROM sqlite_sequence;
INSERT INTO sqlite_sequence VALUES('holdfast_outbox',11);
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
CREATE INDEX "holdfast_replica_record_early" on "holdfast_replica_record" (collection)
  where is_early = 1;
CREATE INDEX "holdfast_fence_expiry" on "holdfast_fence" (expires_at_ms)
  where expires_at_ms is not null;
CREATE INDEX "holdfast_work_schedule_key" on "holdfast_work_schedule" (work_key)
  where work_key is not null;
CREATE INDEX "holdfast_work_parent" on "holdfast_work" (parent_id)
  where parent_id > '';
CREATE INDEX "holdfast_work_key_limits"
  on "holdfast_work" (name, coalesce(work_key, ''), started_at_ms, place)
  where coalesce(key_concurrency, key_rate) is not null;
CREATE INDEX "holdfast_work_subject"
  on "holdfast_work" (subject)
  where subject is not null;
CREATE INDEX "holdfast_work_schedule_subject"
  on "holdfast_work_schedule" (subject)
  where subject is not null;
CREATE INDEX "holdfast_queue_message_subject"
  on "holdfast_queue_message" (substr(headers, instr(headers, '"holdfast-subject":"') + 20, 22))
  where instr(headers, '"holdfast-subject":"') > 0;
CREATE INDEX "holdfast_outbox_later_subject"
  on "holdfast_outbox_later" (substr(headers, instr(headers, '"holdfast-subject":"') + 20, 22))
  where instr(headers, '"holdfast-subject":"') > 0;
CREATE INDEX "holdfast_dead_letter_subject"
  on "holdfast_dead_letter" (substr(headers, instr(headers, '"holdfast-subject":"') + 20, 22))
  where instr(headers, '"holdfast-subject":"') > 0;
CREATE INDEX "holdfast_work_line" on "holdfast_work" (name, work_key, is_behind, order_number, place)
  where is_behind is not null and (ended_at_ms is null or held_epoch is not null);
CREATE INDEX "holdfast_work_marks" on "holdfast_work" (name, work_key)
  where (is_unseen = 1 or (is_behind = 0 and ended_at_ms is not null and held_epoch is null));
CREATE INDEX "holdfast_work_throttled" on "holdfast_work" (name, throttled_until_ms, work_key)
  where poll_at_ms is not null and is_ready = 2;
CREATE INDEX "holdfast_queue_message_saga" on "holdfast_queue_message" (substr(
    substr(replace(headers, ' ', ''), instr(replace(headers, ' ', ''), '"holdfast-saga":"') + 17, 200), 1,
    instr(substr(replace(headers, ' ', ''), instr(replace(headers, ' ', ''), '"holdfast-saga":"') + 17, 200) || '~', '~') - 1))
  where instr(headers, 'holdfast-saga') > 0;
CREATE INDEX "holdfast_outbox_later_saga" on "holdfast_outbox_later" (substr(
    substr(replace(headers, ' ', ''), instr(replace(headers, ' ', ''), '"holdfast-saga":"') + 17, 200), 1,
    instr(substr(replace(headers, ' ', ''), instr(replace(headers, ' ', ''), '"holdfast-saga":"') + 17, 200) || '~', '~') - 1))
  where instr(headers, 'holdfast-saga') > 0;
CREATE INDEX "holdfast_dead_letter_saga" on "holdfast_dead_letter" (substr(
    substr(replace(headers, ' ', ''), instr(replace(headers, ' ', ''), '"holdfast-saga":"') + 17, 200), 1,
    instr(substr(replace(headers, ' ', ''), instr(replace(headers, ' ', ''), '"holdfast-saga":"') + 17, 200) || '~', '~') - 1))
  where instr(headers, 'holdfast-saga') > 0;
COMMIT;
