PRAGMA foreign_keys=OFF;
BEGIN TRANSACTION;
CREATE TABLE IF NOT EXISTS "holdfast_schema" (id integer primary key,
    version integer not null, readable_from integer not null,
    store_id text not null default (lower(hex(randomblob(16)))));
INSERT INTO holdfast_schema VALUES(1,2,1,'c2fad37c8ca72df0c1bf0ee4e23a630f');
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
INSERT INTO holdfast_lease VALUES('drained','inbox/billing/orders','drain',1,1799421644988,600000,NULL,NULL);
INSERT INTO holdfast_lease VALUES('drained','inbox/greet/members','drain',1,1799421644663,600000,NULL,NULL);
INSERT INTO holdfast_lease VALUES('drained','inbox/kitchen/tickets','drain',1,1799421644988,600000,NULL,NULL);
INSERT INTO holdfast_lease VALUES('drained','inbox/mail/orders','drain',1,1799421644575,600000,NULL,NULL);
INSERT INTO holdfast_lease VALUES('drained','inbox/sagas/replies','drain',1,1799421644988,600000,NULL,NULL);
INSERT INTO holdfast_lease VALUES('drained','outbox/default','drain',1,1799421644575,600000,NULL,NULL);
INSERT INTO holdfast_lease VALUES('drained','schedule/report','drain',1,1799421644988,600000,NULL,NULL);
INSERT INTO holdfast_lease VALUES('drained','work/checkout','drain',1,1799421644988,600000,NULL,NULL);
INSERT INTO holdfast_lease VALUES('drained','work/child','drain',1,1799421644988,600000,NULL,NULL);
INSERT INTO holdfast_lease VALUES('drained','work/digest','drain',1,1799421644663,600000,NULL,NULL);
INSERT INTO holdfast_lease VALUES('drained','work/hold','drain',1,1799421644663,600000,NULL,NULL);
INSERT INTO holdfast_lease VALUES('drained','work/index','drain',1,1799421644988,600000,NULL,NULL);
INSERT INTO holdfast_lease VALUES('drained','work/report','drain',1,1799421644988,600000,NULL,NULL);
INSERT INTO holdfast_lease VALUES('inbox/billing/orders','0','host:14100:32:523219cd-7078',2,1799421655032,10000,'54dbb342-9ed2-470c-b505-7d1ccab2145a',1799421645002);
INSERT INTO holdfast_lease VALUES('inbox/billing/orders','1','host:14100:32:523219cd-7078',2,1799421655032,10000,'54dbb342-9ed2-470c-b505-7d1ccab2145a',1799421645002);
INSERT INTO holdfast_lease VALUES('inbox/billing/orders','2','host:14100:32:523219cd-7078',2,1799421655032,10000,'54dbb342-9ed2-470c-b505-7d1ccab2145a',1799421645002);
INSERT INTO holdfast_lease VALUES('inbox/billing/orders','3','host:14100:32:523219cd-7078',2,1799421655032,10000,'54dbb342-9ed2-470c-b505-7d1ccab2145a',1799421645002);
INSERT INTO holdfast_lease VALUES('inbox/billing/orders','4','host:14100:32:523219cd-7078',2,1799421655032,10000,'54dbb342-9ed2-470c-b505-7d1ccab2145a',1799421645002);
INSERT INTO holdfast_lease VALUES('inbox/billing/orders','5','host:14100:32:523219cd-7078',2,1799421655032,10000,'54dbb342-9ed2-470c-b505-7d1ccab2145a',1799421645002);
INSERT INTO holdfast_lease VALUES('inbox/billing/orders','6','host:14100:32:523219cd-7078',2,1799421655032,10000,'54dbb342-9ed2-470c-b505-7d1ccab2145a',1799421645002);
INSERT INTO holdfast_lease VALUES('inbox/billing/orders','7','host:14100:32:523219cd-7078',2,1799421655032,10000,'54dbb342-9ed2-470c-b505-7d1ccab2145a',1799421645002);
INSERT INTO holdfast_lease VALUES('inbox/billing/orders/members','host:14100:32:523219cd-7078','host:14100:32:523219cd-7078',1,1799421655032,10000,'54dbb342-9ed2-470c-b505-7d1ccab2145a',NULL);
INSERT INTO holdfast_lease VALUES('inbox/greet/members','0','host:14100:23:523219cd-7078',1,0,10000,NULL,1799421644668);
INSERT INTO holdfast_lease VALUES('inbox/greet/members','1','host:14100:23:523219cd-7078',1,0,10000,NULL,1799421644668);
INSERT INTO holdfast_lease VALUES('inbox/greet/members','2','host:14100:23:523219cd-7078',1,0,10000,NULL,1799421644668);
INSERT INTO holdfast_lease VALUES('inbox/greet/members','3','host:14100:23:523219cd-7078',1,0,10000,NULL,1799421644668);
INSERT INTO holdfast_lease VALUES('inbox/greet/members','4','host:14100:23:523219cd-7078',1,0,10000,NULL,1799421644668);
INSERT INTO holdfast_lease VALUES('inbox/greet/members','5','host:14100:23:523219cd-7078',1,0,10000,NULL,1799421644668);
INSERT INTO holdfast_lease VALUES('inbox/greet/members','6','host:14100:23:523219cd-7078',1,0,10000,NULL,1799421644668);
INSERT INTO holdfast_lease VALUES('inbox/greet/members','7','host:14100:23:523219cd-7078',1,0,10000,NULL,1799421644668);
INSERT INTO holdfast_lease VALUES('inbox/kitchen/tickets','0','host:14100:33:523219cd-7078',2,1799421655034,10000,NULL,1799421645002);
INSERT INTO holdfast_lease VALUES('inbox/kitchen/tickets','1','host:14100:33:523219cd-7078',2,1799421655034,10000,NULL,1799421645002);
INSERT INTO holdfast_lease VALUES('inbox/kitchen/tickets','2','host:14100:33:523219cd-7078',2,1799421655034,10000,NULL,1799421645002);
INSERT INTO holdfast_lease VALUES('inbox/kitchen/tickets','3','host:14100:33:523219cd-7078',2,1799421655034,10000,NULL,1799421645002);
INSERT INTO holdfast_lease VALUES('inbox/kitchen/tickets','4','host:14100:33:523219cd-7078',2,1799421655034,10000,NULL,1799421645002);
INSERT INTO holdfast_lease VALUES('inbox/kitchen/tickets','5','host:14100:33:523219cd-7078',2,1799421655034,10000,NULL,1799421645002);
INSERT INTO holdfast_lease VALUES('inbox/kitchen/tickets','6','host:14100:33:523219cd-7078',2,1799421655034,10000,NULL,1799421645002);
INSERT INTO holdfast_lease VALUES('inbox/kitchen/tickets','7','host:14100:33:523219cd-7078',2,1799421655034,10000,NULL,1799421645002);
INSERT INTO holdfast_lease VALUES('inbox/kitchen/tickets/members','host:14100:33:523219cd-7078','host:14100:33:523219cd-7078',1,1799421655032,10000,NULL,NULL);
INSERT INTO holdfast_lease VALUES('inbox/mail/orders','0','host:14100:19:523219cd-7078',1,0,10000,NULL,1799421644578);
INSERT INTO holdfast_lease VALUES('inbox/mail/orders','1','host:14100:19:523219cd-7078',1,0,10000,NULL,1799421644578);
INSERT INTO holdfast_lease VALUES('inbox/mail/orders','2','host:14100:19:523219cd-7078',1,0,10000,NULL,1799421644578);
INSERT INTO holdfast_lease VALUES('inbox/mail/orders','3','host:14100:19:523219cd-7078',1,0,10000,NULL,1799421644578);
INSERT INTO holdfast_lease VALUES('inbox/mail/orders','4','host:14100:19:523219cd-7078',1,0,10000,NULL,1799421644578);
INSERT INTO holdfast_lease VALUES('inbox/mail/orders','5','host:14100:19:523219cd-7078',1,0,10000,NULL,1799421644578);
INSERT INTO holdfast_lease VALUES('inbox/mail/orders','6','host:14100:19:523219cd-7078',1,0,10000,NULL,1799421644578);
INSERT INTO holdfast_lease VALUES('inbox/mail/orders','7','host:14100:19:523219cd-7078',1,0,10000,NULL,1799421644578);
INSERT INTO holdfast_lease VALUES('inbox/sagas/replies','0','host:14100:34:523219cd-7078',2,1799421655046,10000,NULL,1799421645002);
INSERT INTO holdfast_lease VALUES('inbox/sagas/replies','1','host:14100:34:523219cd-7078',2,1799421655046,10000,NULL,1799421645002);
INSERT INTO holdfast_lease VALUES('inbox/sagas/replies','2','host:14100:34:523219cd-7078',2,1799421655046,10000,NULL,1799421645002);
INSERT INTO holdfast_lease VALUES('inbox/sagas/replies','3','host:14100:34:523219cd-7078',2,1799421655046,10000,NULL,1799421645002);
INSERT INTO holdfast_lease VALUES('inbox/sagas/replies','4','host:14100:34:523219cd-7078',2,1799421655046,10000,NULL,1799421645002);
INSERT INTO holdfast_lease VALUES('inbox/sagas/replies','5','host:14100:34:523219cd-7078',2,1799421655046,10000,NULL,1799421645002);
INSERT INTO holdfast_lease VALUES('inbox/sagas/replies','6','host:14100:34:523219cd-7078',2,1799421655046,10000,NULL,1799421645002);
INSERT INTO holdfast_lease VALUES('inbox/sagas/replies','7','host:14100:34:523219cd-7078',2,1799421655046,10000,NULL,1799421645002);
INSERT INTO holdfast_lease VALUES('inbox/sagas/replies/members','host:14100:34:523219cd-7078','host:14100:34:523219cd-7078',1,1799421655035,10000,NULL,NULL);
INSERT INTO holdfast_lease VALUES('outbox/default/members','host:14100:31:523219cd-7078','host:14100:31:523219cd-7078',1,1799421655023,10000,'54dbb342-9ed2-470c-b505-7d1ccab2145a',NULL);
INSERT INTO holdfast_lease VALUES('work-runners/members','host:14100:30:523219cd-7078','host:14100:30:523219cd-7078',1,1799421655023,10000,'54dbb342-9ed2-470c-b505-7d1ccab2145a',NULL);
CREATE TABLE IF NOT EXISTS "holdfast_heartbeat" (
  id text not null,
  beat integer not null,
  until_ms integer not null,
  ttl_ms integer not null,
  primary key (id, beat)
);
INSERT INTO holdfast_heartbeat VALUES('4ccdaefa-adae-4ddf-b0b9-261f93f2274c',1,1799421654553,10000);
INSERT INTO holdfast_heartbeat VALUES('7d08a4cf-f294-47ad-bba5-6e34de592f82',2,1799421654609,10000);
INSERT INTO holdfast_heartbeat VALUES('4a5b3ba5-c06f-40a5-8fac-ea1fe5732496',4,1799421654747,10000);
INSERT INTO holdfast_heartbeat VALUES('54dbb342-9ed2-470c-b505-7d1ccab2145a',4,1799421655032,10000);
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
INSERT INTO holdfast_idempotency_record VALUES('command/cook/do','asking~24ypgml45l','',0,'inbox/kitchen/tickets',1799421644968,315360000000);
INSERT INTO holdfast_idempotency_record VALUES('command/cook/do','cancelled~2bz2we7zr9','',0,'inbox/kitchen/tickets',1799421644970,315360000000);
INSERT INTO holdfast_idempotency_record VALUES('inbox/billing','dead','orders',1,'type:placed',1799421644850,315360000000);
INSERT INTO holdfast_idempotency_record VALUES('inbox/billing','handled','orders',1,'type:placed',1799421644830,315360000000);
INSERT INTO holdfast_idempotency_record VALUES('inbox/kitchen','asking~24ypgml45l/cook:do','tickets',1,'type:create',1799421644968,604800000);
INSERT INTO holdfast_idempotency_record VALUES('inbox/kitchen','cancelled~2bz2we7zr9/cook:do','tickets',1,'type:create',1799421644970,604800000);
INSERT INTO holdfast_idempotency_record VALUES('once','k','ada',0,'dCNOmK_nSY-12vHzasLXiswzlGT5UHA7jAGYkvmCuQs {"at":{"$holdfast":"Date","value":"1970-01-01T00:00:00.000Z"},"cents":{"$holdfast":"bigint","value":"1152921504606846976"},"tags":{"$holdfast":"Set","value":["é"]},"bytes":{"$holdfast":"Uint8Array","value":"AP8="}}',1799421644679,315360000000);
INSERT INTO holdfast_idempotency_record VALUES('participant/messages','asking~24ypgml45l','',0,NULL,1799421644969,315360000000);
INSERT INTO holdfast_idempotency_record VALUES('participant/messages','asking~24ypgml45l','cook/do',0,NULL,1799421644969,315360000000);
INSERT INTO holdfast_idempotency_record VALUES('participant/messages','cancelled~2bz2we7zr9','',0,NULL,1799421644970,315360000000);
INSERT INTO holdfast_idempotency_record VALUES('participant/messages','cancelled~2bz2we7zr9','cook/do',0,NULL,1799421644970,315360000000);
CREATE TABLE IF NOT EXISTS "holdfast_fence" (
  resource text primary key,
  token integer not null,
  holder text not null
, engine text, expires_at_ms integer) without rowid;
INSERT INTO holdfast_fence VALUES('audit',1799421644675000,'host:14100:20:523219cd-7078/1','sqlite locks',1799425800000);
INSERT INTO holdfast_fence VALUES('import',1799421645010000,'host:14100:29:523219cd-7078/1',NULL,NULL);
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
INSERT INTO holdfast_outbox VALUES(10,'replica',6,0,1799421645080,NULL,'4de4edfc-3750-4258-8e59-c4ee1ba0a599','replica.default','EtB9RYRIHuKtWhbV','{"v":1,"kind":"change","from":"berlin","at":"01a2f5e3510e-0000-berlin","collection":"cart","key":"ada","state":{"context":[["berlin~aPw8kh2s",1799421645070001]],"alive":[["berlin~aPw8kh2s",1799421645070001,{"at":"01a2f5e3510e-0000-berlin","value":"soup"}]]}}',NULL,NULL);
INSERT INTO holdfast_outbox VALUES(11,'default',9,1,1799421645080,NULL,'3f240b5c-11d3-4381-b0bb-78747a5b523f','orders','parked','{"type":"placed","data":{"key":"parked","name":"unsent"}}','{"holdfast-retention":"315360000000,"}',NULL);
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
INSERT INTO holdfast_outbox_later VALUES(1,'default',13,1799508044683,1799421644683,'delayed','orders','delayed','{"type":"placed","data":{"key":"delayed","name":"delayed"}}','{"holdfast-retention":"315360000000,"}');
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
INSERT INTO holdfast_dead_letter VALUES('01a2f5e3-5033-8000-902c-2d93d322eea5','inbox/billing',7,1,0,NULL,0,1799421644854,1799421644680,'dead','orders','dead','{"type":"placed","data":{"key":"dead","name":"dead"}}','{"holdfast-retention":"315360000000,"}','no such customer','924c9702de','{"group":"924c9702de","headline":"no such customer","name":"HoldfastError","message":"no such customer","code":"MESSAGE_INVALID","outcome":"not-applied"}');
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
INSERT INTO holdfast_inbox_session VALUES('inbox/billing/orders',0,'host:14100:32:523219cd-7078',NULL,NULL,NULL,NULL);
INSERT INTO holdfast_inbox_session VALUES('inbox/billing/orders',1,'host:14100:32:523219cd-7078',NULL,NULL,NULL,NULL);
INSERT INTO holdfast_inbox_session VALUES('inbox/billing/orders',2,'host:14100:32:523219cd-7078',NULL,NULL,NULL,NULL);
INSERT INTO holdfast_inbox_session VALUES('inbox/billing/orders',3,'host:14100:32:523219cd-7078',NULL,NULL,NULL,NULL);
INSERT INTO holdfast_inbox_session VALUES('inbox/billing/orders',4,'host:14100:32:523219cd-7078',NULL,NULL,NULL,NULL);
INSERT INTO holdfast_inbox_session VALUES('inbox/billing/orders',5,'host:14100:32:523219cd-7078',NULL,NULL,NULL,NULL);
INSERT INTO holdfast_inbox_session VALUES('inbox/billing/orders',6,'host:14100:32:523219cd-7078',NULL,NULL,NULL,NULL);
INSERT INTO holdfast_inbox_session VALUES('inbox/billing/orders',7,'host:14100:32:523219cd-7078',NULL,NULL,NULL,NULL);
INSERT INTO holdfast_inbox_session VALUES('inbox/kitchen/tickets',0,'host:14100:33:523219cd-7078',NULL,NULL,NULL,NULL);
INSERT INTO holdfast_inbox_session VALUES('inbox/kitchen/tickets',1,'host:14100:33:523219cd-7078',NULL,NULL,NULL,NULL);
INSERT INTO holdfast_inbox_session VALUES('inbox/kitchen/tickets',2,'host:14100:33:523219cd-7078',NULL,NULL,NULL,NULL);
INSERT INTO holdfast_inbox_session VALUES('inbox/kitchen/tickets',3,'host:14100:33:523219cd-7078',NULL,NULL,NULL,NULL);
INSERT INTO holdfast_inbox_session VALUES('inbox/kitchen/tickets',4,'host:14100:33:523219cd-7078',NULL,NULL,NULL,NULL);
INSERT INTO holdfast_inbox_session VALUES('inbox/kitchen/tickets',5,'host:14100:33:523219cd-7078',NULL,NULL,NULL,NULL);
INSERT INTO holdfast_inbox_session VALUES('inbox/kitchen/tickets',6,'host:14100:33:523219cd-7078',NULL,NULL,NULL,NULL);
INSERT INTO holdfast_inbox_session VALUES('inbox/kitchen/tickets',7,'host:14100:33:523219cd-7078',NULL,NULL,NULL,NULL);
INSERT INTO holdfast_inbox_session VALUES('inbox/sagas/replies',0,'host:14100:34:523219cd-7078',NULL,NULL,NULL,NULL);
INSERT INTO holdfast_inbox_session VALUES('inbox/sagas/replies',1,'host:14100:34:523219cd-7078',NULL,NULL,NULL,NULL);
INSERT INTO holdfast_inbox_session VALUES('inbox/sagas/replies',2,'host:14100:34:523219cd-7078',NULL,NULL,NULL,NULL);
INSERT INTO holdfast_inbox_session VALUES('inbox/sagas/replies',3,'host:14100:34:523219cd-7078',NULL,NULL,NULL,NULL);
INSERT INTO holdfast_inbox_session VALUES('inbox/sagas/replies',4,'host:14100:34:523219cd-7078',NULL,NULL,NULL,NULL);
INSERT INTO holdfast_inbox_session VALUES('inbox/sagas/replies',5,'host:14100:34:523219cd-7078',NULL,NULL,NULL,NULL);
INSERT INTO holdfast_inbox_session VALUES('inbox/sagas/replies',6,'host:14100:34:523219cd-7078',NULL,NULL,NULL,NULL);
INSERT INTO holdfast_inbox_session VALUES('inbox/sagas/replies',7,'host:14100:34:523219cd-7078',NULL,NULL,NULL,NULL);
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
INSERT INTO holdfast_inbox_parked VALUES('inbox/billing','orders',1,'key parked',1799421644765001,2,1799421644719,1799485465177,'1799421644682','parked','parked','{"holdfast-retention":"315360000000,"}','{"type":"placed","data":{"key":"parked","name":"parked"}}','{"group":"ad87ef1434","headline":"the service fails","name":"Error","message":"the service fails"}',0,0,NULL);
INSERT INTO holdfast_inbox_parked VALUES('inbox/billing','orders',1,'key parked',1799421644765002,1,1799421644719,1799421644835,'1799421644683','behind','parked','{"holdfast-retention":"315360000000,"}','{"type":"placed","data":{"key":"parked","name":"behind"}}',NULL,0,0,NULL);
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
INSERT INTO holdfast_queue_group VALUES(33003797834728,'replies','sagas',8,'c2fad37c8ca72df0c1bf0ee4e23a630f.0',NULL);
INSERT INTO holdfast_queue_group VALUES(45087194469650,'orders','mail',8,'c2fad37c8ca72df0c1bf0ee4e23a630f.0',NULL);
INSERT INTO holdfast_queue_group VALUES(79948409799743,'orders','billing',8,'c2fad37c8ca72df0c1bf0ee4e23a630f.0',NULL);
INSERT INTO holdfast_queue_group VALUES(100813706209329,'members','greet',8,'c2fad37c8ca72df0c1bf0ee4e23a630f.0',NULL);
INSERT INTO holdfast_queue_group VALUES(121657865930372,'tickets','kitchen',8,'c2fad37c8ca72df0c1bf0ee4e23a630f.0',NULL);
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
INSERT INTO holdfast_consumer VALUES('orders','mail','mail',0,NULL,NULL,0,NULL,NULL,0,'RHVEg5KYDv0QgH6Srhpr90GF1Prsp3V1lswQiG0uue0');
INSERT INTO holdfast_consumer VALUES('members','greet','greet',0,NULL,NULL,0,NULL,NULL,0,'HkLepfAwtRUNLsKblpyX1XwJixR4BU7hkprYTgemL3s');
INSERT INTO holdfast_consumer VALUES('orders','billing','billing',0,NULL,NULL,0,NULL,NULL,0,'RHVEg5KYDv0QgH6Srhpr90GF1Prsp3V1lswQiG0uue0');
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
INSERT INTO holdfast_queue_message VALUES(0,1799421644581,1799421644600,15,1,'members','11e928c6-f8b5-4da5-8fa2-54a415ca4186','club','{"type":"joined","data":"ada"}','{"holdfast-retention":"31557600000000,","holdfast-subject":"_e5DDUC9V97qwYbNl5ADPQ"}',NULL);
INSERT INTO holdfast_queue_message VALUES(1,1799421644581,1799421644600,15,1,'members','fcae9b41-5f63-48ca-ab0e-b0d2b19c5510','club','{"type":"joined","data":"bob"}','{"holdfast-retention":"31557600000000,","holdfast-subject":"gbY32PzSxtpjWeaWMROhFw"}',NULL);
INSERT INTO holdfast_queue_message VALUES(3,1799421644680,1799421644719,13,0,'orders','handled','handled','{"type":"placed","data":{"key":"handled","name":"handled"}}','{"holdfast-retention":"315360000000,"}',NULL);
INSERT INTO holdfast_queue_message VALUES(4,1799421644680,1799421644719,7,0,'orders','dead','dead','{"type":"placed","data":{"key":"dead","name":"dead"}}','{"holdfast-retention":"315360000000,"}',NULL);
INSERT INTO holdfast_queue_message VALUES(5,1799421644682,1799421644719,9,0,'orders','parked','parked','{"type":"placed","data":{"key":"parked","name":"parked"}}','{"holdfast-retention":"315360000000,"}',NULL);
INSERT INTO holdfast_queue_message VALUES(6,1799421644683,1799421644719,9,0,'orders','behind','parked','{"type":"placed","data":{"key":"parked","name":"behind"}}','{"holdfast-retention":"315360000000,"}',NULL);
INSERT INTO holdfast_queue_message VALUES(7,1799421644898,1799421644959,11,0,'tickets','asking~24ypgml45l/cook:do','asking','{"type":"create","data":"asking"}','{"holdfast-reply-topic":"replies","holdfast-saga":"asking~24ypgml45l","holdfast-step":"cook","holdfast-phase":"do","holdfast-epoch":"1"}',NULL);
INSERT INTO holdfast_queue_message VALUES(8,1799421644898,1799421644959,15,0,'tickets','cancelled~2bz2we7zr9/cook:do','cancelled','{"type":"create","data":"cancelled"}','{"holdfast-reply-topic":"replies","holdfast-saga":"cancelled~2bz2we7zr9","holdfast-step":"cook","holdfast-phase":"do","holdfast-epoch":"1"}',NULL);
CREATE TABLE IF NOT EXISTS "holdfast_queue_pending" (
  group_id integer not null,
  log_offset integer not null,
  appended_at_ms integer not null,
  partition_no integer not null,
  primary key (group_id, partition_no, log_offset)
) without rowid;
INSERT INTO holdfast_queue_pending VALUES(45087194469650,5,1799421644719,1);
INSERT INTO holdfast_queue_pending VALUES(45087194469650,6,1799421644719,1);
INSERT INTO holdfast_queue_pending VALUES(45087194469650,3,1799421644719,5);
INSERT INTO holdfast_queue_pending VALUES(45087194469650,4,1799421644719,7);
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
INSERT INTO holdfast_lock VALUES('audit',1799421644675000,'[]',1799421644675,499840);
INSERT INTO holdfast_lock VALUES('import',1799421645010000,'[{"holder":"host:14100:29:523219cd-7078/1","mode":"exclusive","limit":1,"leftMs":5000,"ageMs":0,"behind":0}]',1799421645010,499840);
CREATE TABLE IF NOT EXISTS "holdfast_id_counter" (
  name text not null,
  instance integer not null,
  next_sequence integer not null,
  server_run integer, permutation_key text,
  primary key (name, instance)
) without rowid;
INSERT INTO holdfast_id_counter VALUES('ids',0,0,NULL,'0xd6e2d9bef559b389');
INSERT INTO holdfast_id_counter VALUES('ids',1,4096,0,NULL);
INSERT INTO holdfast_id_counter VALUES('members',0,4096,0,'0x3b43f78604b55af5');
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
, has_compensation integer, progress text, progress_order integer, key_concurrency integer, key_rate integer, subject text);
INSERT INTO holdfast_work VALUES(98635996607200,1799421644582,NULL,NULL,NULL,315360000000,NULL,0,0,0,'hold ada','hold','saga',NULL,NULL,NULL,'UasgyMy6UneiQwwl','"ada"',NULL,NULL,NULL,1,0,0,1,0,0,0,0,NULL,NULL,NULL,NULL,1799421644636,1799421644617,1,'host:14100:21:523219cd-7078',NULL,NULL,'forward','signal','[{"for":"signal","name":"paid"}]',NULL,NULL,NULL,1,'{"url":"https://pay.example/ada"}',16777217,NULL,NULL,'ada');
INSERT INTO holdfast_work VALUES(43393121212802,1799421644583,NULL,NULL,NULL,315360000000,NULL,0,0,0,'4f4c4191-0adf-4647-81d5-4c1b880db46d','digest','job',NULL,'ada',NULL,'UasgyMy6UneiQwwl','"ada"',NULL,NULL,NULL,1,0,0,0,0,0,0,0,NULL,NULL,NULL,1799508044583,NULL,NULL,0,NULL,NULL,NULL,'forward',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,2,2,'ada');
INSERT INTO holdfast_work VALUES(234831650396435,1799421644583,NULL,NULL,NULL,315360000000,NULL,0,0,0,'digest bob','digest','job',NULL,'bob',NULL,'STpRCJgAmLG2IY-U','"bob"',NULL,NULL,NULL,1,0,0,1,0,0,0,0,NULL,NULL,NULL,NULL,NULL,1799421644617,1,'host:14100:21:523219cd-7078',NULL,1799421644630,'completed',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,1,1,'bob');
INSERT INTO holdfast_work VALUES(93316075870740,1799421644677,NULL,NULL,NULL,315360000000,NULL,0,0,0,'hold cy','hold','saga',NULL,NULL,NULL,'90rDAp9T7k03Ubls','"cy"',NULL,NULL,NULL,1,0,0,0,1,0,0,0,NULL,NULL,NULL,1799421644677,NULL,NULL,0,NULL,NULL,NULL,'forward',NULL,NULL,NULL,NULL,NULL,1,NULL,NULL,NULL,NULL,'cy');
INSERT INTO holdfast_work VALUES(100991871233384,1799421644684,NULL,NULL,NULL,315360000000,NULL,0,0,0,'completed','checkout','saga',NULL,NULL,NULL,'jKfSbg1zaAx6lvfY','"completed"',NULL,NULL,NULL,1,0,0,1,0,0,0,0,NULL,NULL,NULL,NULL,NULL,1799421644727,1,'host:14100:24:523219cd-7078',NULL,1799421644913,'completed',NULL,NULL,'{"at":{"$holdfast":"Date","value":"1970-01-01T00:00:00.000Z"},"cents":{"$holdfast":"bigint","value":"1152921504606846976"},"tags":{"$holdfast":"Set","value":["é"]},"bytes":{"$holdfast":"Uint8Array","value":"AP8="}}',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO holdfast_work VALUES(37960912317504,1799421644684,NULL,NULL,NULL,315360000000,NULL,0,0,0,'sleeping','checkout','saga',NULL,NULL,NULL,'vtU38ODCjkEJXXvN','"sleeping"',NULL,NULL,NULL,1,0,0,1,0,0,0,0,NULL,NULL,NULL,1799508044890,1799421644907,1799421644727,1,'host:14100:24:523219cd-7078',NULL,NULL,'forward','timer','[{"for":"timer","name":"wait"}]',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO holdfast_work VALUES(85501751925927,1799421644684,NULL,NULL,NULL,315360000000,NULL,0,0,0,'parent','checkout','saga',NULL,NULL,NULL,'Z9cwxzeiDFobfrmb','"parent"',NULL,NULL,NULL,1,0,0,1,0,0,0,0,NULL,NULL,NULL,NULL,1799421644915,1799421644727,1,'host:14100:24:523219cd-7078',NULL,NULL,'forward','child','[{"for":"child","name":"parent/child"}]',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO holdfast_work VALUES(167933370191190,1799421644685,NULL,NULL,NULL,315360000000,NULL,0,0,0,'waiting','checkout','saga',NULL,NULL,NULL,'Wem_IMAoB8PLYXod','"waiting"',NULL,NULL,NULL,1,0,0,1,0,0,0,0,NULL,NULL,NULL,NULL,1799421644907,1799421644727,1,'host:14100:24:523219cd-7078',NULL,NULL,'forward','signal','[{"for":"signal","name":"approved"}]',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO holdfast_work VALUES(24568416902099,1799421644687,NULL,NULL,NULL,315360000000,NULL,0,0,0,'signalled','checkout','saga',NULL,NULL,NULL,'MVHkhBTzvk0oRRp5','"signalled"',NULL,NULL,NULL,1,0,0,1,0,0,0,0,NULL,NULL,NULL,NULL,1799421644907,1799421644727,1,'host:14100:24:523219cd-7078',NULL,NULL,'forward','signal','[{"for":"signal","name":"approved"}]',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO holdfast_work VALUES(217124159499849,1799421644689,NULL,NULL,NULL,315360000000,NULL,0,0,0,'asking','checkout','saga',NULL,NULL,NULL,'NSsBwZpdteKzNkN8','"asking"',NULL,NULL,NULL,1,0,0,1,0,0,0,0,NULL,NULL,NULL,NULL,1799421644907,1799421644727,1,'host:14100:24:523219cd-7078',NULL,NULL,'forward','reply','[{"for":"reply","name":"cook"}]',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO holdfast_work VALUES(236901180432069,1799421644689,NULL,NULL,NULL,315360000000,NULL,0,0,0,'cancelled','checkout','saga',NULL,NULL,NULL,'Mv01wqzc6cDmFihD','"cancelled"',NULL,NULL,NULL,1,0,0,1,0,0,0,0,NULL,NULL,NULL,NULL,1799421644907,1799421644727,1,'host:14100:24:523219cd-7078',NULL,NULL,'forward','reply','[{"for":"reply","name":"cook"}]',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO holdfast_work VALUES(72948714094442,1799421644690,NULL,NULL,NULL,315360000000,NULL,0,0,0,'retrying','checkout','saga',NULL,NULL,NULL,'h9hbsnjpM2VrNDb-','"retrying"',NULL,NULL,NULL,1,0,0,1,0,0,0,0,NULL,NULL,NULL,1799470704403,1799421644907,1799421644727,1,'host:14100:24:523219cd-7078',NULL,NULL,'forward','retry','[{"for":"retry","name":"charge"}]',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO holdfast_work VALUES(181020528588762,1799421644690,NULL,NULL,NULL,315360000000,NULL,0,0,0,'compensating','checkout','saga',NULL,NULL,NULL,'vrutQc-XKEoNYDf3','"compensating"',NULL,NULL,NULL,1,0,0,1,0,0,0,0,NULL,NULL,NULL,1799485376586,1799421644921,1799421644727,1,'host:14100:24:523219cd-7078',NULL,NULL,'compensating','retry','[{"for":"retry","name":"reserve"}]',NULL,'{"group":"ee5110bacb","headline":"out of stock","name":"Error","message":"out of stock"}',NULL,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO holdfast_work VALUES(17852429423413,1799421644691,NULL,NULL,NULL,315360000000,NULL,0,0,0,'stuck','checkout','saga',NULL,NULL,NULL,'8GKjV9dYpOPYHu5z','"stuck"',NULL,NULL,NULL,1,0,0,1,0,0,0,0,NULL,NULL,NULL,NULL,NULL,1799421644727,1,'host:14100:24:523219cd-7078',NULL,NULL,'stuck',NULL,NULL,NULL,'{"group":"ad87ef1434","headline":"the compensation of step \"reserve\" failed: the service fails","name":"Error","message":"the service fails","during":"the compensation of step \"reserve\"","position":"0","phase":"compensate"}','ad87ef1434',NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO holdfast_work VALUES(250859123121422,1799421644691,NULL,NULL,NULL,315360000000,NULL,0,0,0,'delayed','checkout','saga',NULL,NULL,NULL,'JZxj9vS9O1HIWokS','"delayed"',NULL,NULL,NULL,1,0,0,0,0,0,0,0,NULL,NULL,NULL,1799508044691,NULL,NULL,0,NULL,NULL,NULL,'forward',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO holdfast_work VALUES(214353801865097,1799421644692,NULL,NULL,NULL,NULL,NULL,0,0,0,'af531bdc-877b-4423-9cc5-4b76ea78fc73','index','saga',NULL,NULL,'page','hBSe1SrjMv-5LVbU','"last"',NULL,NULL,'debounce',1,0,0,0,0,0,0,0,NULL,NULL,NULL,1799508044694,NULL,NULL,0,NULL,NULL,NULL,'forward',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO holdfast_work VALUES(129683641556245,1799421644898,NULL,85501751925927,NULL,315360000000,NULL,0,0,0,'parent/child','child','saga','parent',NULL,NULL,'K-iMpCQsduglOsYk','null',NULL,NULL,NULL,1,0,0,1,0,0,0,0,NULL,NULL,NULL,1799508044915,1799421644921,1799421644913,1,'host:14100:24:523219cd-7078',NULL,NULL,'forward','timer','[{"for":"timer","name":"wait"}]',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO holdfast_work VALUES(56399828616164,1799421645054,NULL,NULL,NULL,315360000000,NULL,0,0,0,'crashed','checkout','saga',NULL,NULL,NULL,'oWISMgFX5keyYUOa','"crashed"',NULL,NULL,NULL,1,0,0,1,1,0,0,0,NULL,NULL,NULL,1799421645054,NULL,1799421645054,1,'host:14100:30:523219cd-7078',1,NULL,'forward',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO holdfast_work VALUES(72854247946382,1799421645071,NULL,NULL,NULL,315360000000,NULL,0,0,0,'new','checkout','saga',NULL,NULL,NULL,'CDgtwqxAhKDGwSZg','"new"',NULL,NULL,NULL,1,0,0,1,1,0,0,0,NULL,NULL,NULL,1799421645071,NULL,1799421645071,1,'host:14100:30:523219cd-7078',1,NULL,'forward',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL);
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
INSERT INTO holdfast_work_call VALUES(17852429423413,1799421644903,3,0,0,'#compensate','compensate','',NULL,NULL,0,0,0,1,0,'done','{"kind":"failed","error":{"group":"ee5110bacb","headline":"out of stock","name":"Error","message":"out of stock"}}',NULL,NULL,NULL,NULL,1799421644903,NULL);
INSERT INTO holdfast_work_call VALUES(17852429423413,1799421644733,1,0,0,'0','transaction','reserve',NULL,NULL,1,0,2,1,0,'done','{"at":{"$holdfast":"Date","value":"1970-01-01T00:00:00.000Z"},"cents":{"$holdfast":"bigint","value":"1152921504606846976"},"tags":{"$holdfast":"Set","value":["é"]},"bytes":{"$holdfast":"Uint8Array","value":"AP8="}}',NULL,'{"group":"ad87ef1434","headline":"the compensation of step \"reserve\" failed: the service fails","name":"Error","message":"the service fails","during":"the compensation of step \"reserve\"","phase":"compensate","sinceMs":1799421644935}','[{"phase":"compensate","beganAtMs":1799421644934,"endedAtMs":1799421644935,"worker":"host:14100:24:523219cd-7078","number":1,"error":{"name":"Error","headline":"the service fails"}}]',NULL,1799421644876,NULL);
INSERT INTO holdfast_work_call VALUES(17852429423413,1799421644878,2,0,2,'1','step','charge',NULL,NULL,0,0,3,1,0,'done',NULL,NULL,NULL,NULL,NULL,1799421644900,NULL);
INSERT INTO holdfast_work_call VALUES(24568416902099,1799421644733,1,0,0,'0','transaction','reserve',NULL,NULL,0,0,2,1,0,'done','{"at":{"$holdfast":"Date","value":"1970-01-01T00:00:00.000Z"},"cents":{"$holdfast":"bigint","value":"1152921504606846976"},"tags":{"$holdfast":"Set","value":["é"]},"bytes":{"$holdfast":"Uint8Array","value":"AP8="}}',NULL,NULL,NULL,NULL,1799421644791,NULL);
INSERT INTO holdfast_work_call VALUES(24568416902099,1799421644793,2,0,2,'1','step','charge',NULL,NULL,0,0,3,1,0,'done',NULL,NULL,NULL,NULL,NULL,1799421644885,NULL);
INSERT INTO holdfast_work_call VALUES(24568416902099,1799421644890,3,0,3,'2','receive','approved',NULL,NULL,0,0,0,0,0,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO holdfast_work_call VALUES(37960912317504,1799421644733,1,0,0,'0','transaction','reserve',NULL,NULL,0,0,2,1,0,'done','{"at":{"$holdfast":"Date","value":"1970-01-01T00:00:00.000Z"},"cents":{"$holdfast":"bigint","value":"1152921504606846976"},"tags":{"$holdfast":"Set","value":["é"]},"bytes":{"$holdfast":"Uint8Array","value":"AP8="}}',NULL,NULL,NULL,NULL,1799421644767,NULL);
INSERT INTO holdfast_work_call VALUES(37960912317504,1799421644769,2,0,2,'1','step','charge',NULL,NULL,0,0,3,1,0,'done',NULL,NULL,NULL,NULL,NULL,1799421644885,NULL);
INSERT INTO holdfast_work_call VALUES(37960912317504,1799421644890,3,0,3,'2','sleep','wait',NULL,NULL,0,0,0,1,0,'done',NULL,NULL,NULL,NULL,1799508044890,1799421644890,NULL);
INSERT INTO holdfast_work_call VALUES(56399828616164,1799421645054,1,0,0,'0','transaction','reserve',NULL,NULL,0,0,2,1,0,'done','{"at":{"$holdfast":"Date","value":"1970-01-01T00:00:00.000Z"},"cents":{"$holdfast":"bigint","value":"1152921504606846976"},"tags":{"$holdfast":"Set","value":["é"]},"bytes":{"$holdfast":"Uint8Array","value":"AP8="}}',NULL,NULL,NULL,NULL,1799421645058,NULL);
INSERT INTO holdfast_work_call VALUES(56399828616164,1799421645061,2,0,2,'1','step','charge',NULL,NULL,0,0,0,0,0,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO holdfast_work_call VALUES(72948714094442,1799421644733,1,0,0,'0','transaction','reserve',NULL,NULL,0,0,2,1,0,'done','{"at":{"$holdfast":"Date","value":"1970-01-01T00:00:00.000Z"},"cents":{"$holdfast":"bigint","value":"1152921504606846976"},"tags":{"$holdfast":"Set","value":["é"]},"bytes":{"$holdfast":"Uint8Array","value":"AP8="}}',NULL,NULL,NULL,NULL,1799421644841,NULL);
INSERT INTO holdfast_work_call VALUES(72948714094442,1799421644845,2,0,2,'1','step','charge',NULL,NULL,1,1,0,0,0,'failed',NULL,'{"group":"ad87ef1434","headline":"the service fails","name":"Error","message":"the service fails"}','{"group":"ad87ef1434","headline":"step \"charge\" failed: the service fails","name":"Error","message":"the service fails","during":"step \"charge\"","phase":"do","sinceMs":1799421644885}','[{"phase":"do","beganAtMs":1799421644879,"retryAtMs":1799470704403,"endedAtMs":1799421644884,"worker":"host:14100:24:523219cd-7078","number":1,"error":{"name":"Error","headline":"the service fails"}}]',1799470704403,NULL,NULL);
INSERT INTO holdfast_work_call VALUES(85501751925927,1799421644733,1,0,0,'0','transaction','reserve',NULL,NULL,0,0,2,1,0,'done','{"at":{"$holdfast":"Date","value":"1970-01-01T00:00:00.000Z"},"cents":{"$holdfast":"bigint","value":"1152921504606846976"},"tags":{"$holdfast":"Set","value":["é"]},"bytes":{"$holdfast":"Uint8Array","value":"AP8="}}',NULL,NULL,NULL,NULL,1799421644773,NULL);
INSERT INTO holdfast_work_call VALUES(85501751925927,1799421644774,2,0,2,'1','step','charge',NULL,NULL,0,0,3,1,0,'done',NULL,NULL,NULL,NULL,NULL,1799421644885,NULL);
INSERT INTO holdfast_work_call VALUES(85501751925927,1799421644893,3,0,3,'2','child','child',NULL,'K-iMpCQsduglOsYk',0,0,0,0,0,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO holdfast_work_call VALUES(98635996607200,1799421644624,1,0,0,'0','receive','paid',NULL,NULL,0,0,0,0,0,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO holdfast_work_call VALUES(100991871233384,1799421644733,1,0,0,'0','transaction','reserve',NULL,NULL,0,0,2,1,0,'done','{"at":{"$holdfast":"Date","value":"1970-01-01T00:00:00.000Z"},"cents":{"$holdfast":"bigint","value":"1152921504606846976"},"tags":{"$holdfast":"Set","value":["é"]},"bytes":{"$holdfast":"Uint8Array","value":"AP8="}}',NULL,NULL,NULL,NULL,1799421644740,NULL);
INSERT INTO holdfast_work_call VALUES(100991871233384,1799421644742,2,0,2,'1','step','charge',NULL,NULL,0,0,3,1,0,'done',NULL,NULL,NULL,NULL,NULL,1799421644885,NULL);
INSERT INTO holdfast_work_call VALUES(100991871233384,1799421644893,3,0,3,'2','transaction','ship',NULL,NULL,0,0,5,1,0,'done','1',NULL,NULL,NULL,NULL,1799421644907,NULL);
INSERT INTO holdfast_work_call VALUES(129683641556245,1799421644915,1,0,0,'0','sleep','wait',NULL,NULL,0,0,0,1,0,'done',NULL,NULL,NULL,NULL,1799508044915,1799421644915,NULL);
INSERT INTO holdfast_work_call VALUES(167933370191190,1799421644733,1,0,0,'0','transaction','reserve',NULL,NULL,0,0,2,1,0,'done','{"at":{"$holdfast":"Date","value":"1970-01-01T00:00:00.000Z"},"cents":{"$holdfast":"bigint","value":"1152921504606846976"},"tags":{"$holdfast":"Set","value":["é"]},"bytes":{"$holdfast":"Uint8Array","value":"AP8="}}',NULL,NULL,NULL,NULL,1799421644784,NULL);
INSERT INTO holdfast_work_call VALUES(167933370191190,1799421644786,2,0,2,'1','step','charge',NULL,NULL,0,0,3,1,0,'done',NULL,NULL,NULL,NULL,NULL,1799421644885,NULL);
INSERT INTO holdfast_work_call VALUES(167933370191190,1799421644890,3,0,3,'2','receive','approved',NULL,NULL,0,0,0,0,0,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO holdfast_work_call VALUES(181020528588762,1799421644893,3,0,0,'#compensate','compensate','',NULL,NULL,0,0,0,1,0,'done','{"kind":"failed","error":{"group":"ee5110bacb","headline":"out of stock","name":"Error","message":"out of stock"}}',NULL,NULL,NULL,NULL,1799421644893,NULL);
INSERT INTO holdfast_work_call VALUES(181020528588762,1799421644733,1,0,0,'0','transaction','reserve',NULL,NULL,1,1,2,1,0,'done','{"at":{"$holdfast":"Date","value":"1970-01-01T00:00:00.000Z"},"cents":{"$holdfast":"bigint","value":"1152921504606846976"},"tags":{"$holdfast":"Set","value":["é"]},"bytes":{"$holdfast":"Uint8Array","value":"AP8="}}',NULL,'{"group":"ad87ef1434","headline":"the compensation of step \"reserve\" failed: the service fails","name":"Error","message":"the service fails","during":"the compensation of step \"reserve\"","phase":"compensate","sinceMs":1799421644913}','[{"phase":"compensate","beganAtMs":1799421644900,"retryAtMs":1799485376586,"endedAtMs":1799421644912,"worker":"host:14100:24:523219cd-7078","number":1,"error":{"name":"Error","headline":"the service fails"}}]',1799485376586,1799421644847,NULL);
INSERT INTO holdfast_work_call VALUES(181020528588762,1799421644850,2,0,2,'1','step','charge',NULL,NULL,0,0,3,1,0,'done',NULL,NULL,NULL,NULL,NULL,1799421644885,NULL);
INSERT INTO holdfast_work_call VALUES(217124159499849,1799421644733,1,0,0,'0','transaction','reserve',NULL,NULL,0,0,2,1,0,'done','{"at":{"$holdfast":"Date","value":"1970-01-01T00:00:00.000Z"},"cents":{"$holdfast":"bigint","value":"1152921504606846976"},"tags":{"$holdfast":"Set","value":["é"]},"bytes":{"$holdfast":"Uint8Array","value":"AP8="}}',NULL,NULL,NULL,NULL,1799421644799,NULL);
INSERT INTO holdfast_work_call VALUES(217124159499849,1799421644803,2,0,2,'1','step','charge',NULL,NULL,0,0,3,1,0,'done',NULL,NULL,NULL,NULL,NULL,1799421644885,NULL);
INSERT INTO holdfast_work_call VALUES(217124159499849,1799421644893,3,0,3,'2','message','cook',NULL,'NSsBwZpdteKzNkN8',0,0,0,0,0,NULL,'"asking"',NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO holdfast_work_call VALUES(234831650396435,1799421644624,1,0,0,'0/send','job-transaction','send',NULL,NULL,0,0,0,1,0,'done','1',NULL,NULL,NULL,NULL,1799421644628,NULL);
INSERT INTO holdfast_work_call VALUES(236901180432069,1799421644733,1,0,0,'0','transaction','reserve',NULL,NULL,0,0,2,1,0,'done','{"at":{"$holdfast":"Date","value":"1970-01-01T00:00:00.000Z"},"cents":{"$holdfast":"bigint","value":"1152921504606846976"},"tags":{"$holdfast":"Set","value":["é"]},"bytes":{"$holdfast":"Uint8Array","value":"AP8="}}',NULL,NULL,NULL,NULL,1799421644815,NULL);
INSERT INTO holdfast_work_call VALUES(236901180432069,1799421644821,2,0,2,'1','step','charge',NULL,NULL,0,0,3,1,0,'done',NULL,NULL,NULL,NULL,NULL,1799421644885,NULL);
INSERT INTO holdfast_work_call VALUES(236901180432069,1799421644893,3,0,3,'2','message','cook',NULL,'Mv01wqzc6cDmFihD',0,0,0,0,0,NULL,'"cancelled"',NULL,NULL,NULL,NULL,NULL,NULL);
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
INSERT INTO holdfast_work_signal VALUES(1,'signalled',24568416902099,'checkout','approved','d4f72cad-fd7d-468b-a71a-b9e092be9936','null',1799421645072,NULL);
INSERT INTO holdfast_work_signal VALUES(2,'cancelled',236901180432069,'checkout','/cancel','977d385b-953e-4fc4-be36-2ebe8e7b7895',NULL,1799421645079,NULL);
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
INSERT INTO holdfast_work_schedule VALUES('digest/ada',1799421644588,'0 4 * * *','UTC','digest','[]',NULL,NULL,1799467200000,NULL,0,1,'ada','"ada"',NULL,'ada');
INSERT INTO holdfast_work_schedule VALUES('digest/bob',1799421644588,'0 4 * * *','UTC','digest','[]',NULL,NULL,1799467200000,NULL,0,1,'bob','"bob"',NULL,'bob');
INSERT INTO holdfast_work_schedule VALUES('report',1799421644726,'0 3 * * *','UTC','report','[{"cron":"0 3 * * *","timezone":"UTC","workName":"report","owner":"host:14100:30:523219cd-7078","isFunction":true}]',NULL,NULL,1799463600000,NULL,1,0,NULL,NULL,NULL,NULL);
CREATE TABLE IF NOT EXISTS "holdfast_work_runner" (
  name text not null,
  owner text not null,
  kind text not null,
  limits text not null default '{}',
  primary key (name, owner)
) without rowid;
INSERT INTO holdfast_work_runner VALUES('checkout','','saga','{"concurrencyPerWorker":100}');
INSERT INTO holdfast_work_runner VALUES('checkout','host:14100:30:523219cd-7078','saga','{"concurrencyPerWorker":100}');
INSERT INTO holdfast_work_runner VALUES('child','','saga','{"concurrencyPerWorker":100}');
INSERT INTO holdfast_work_runner VALUES('child','host:14100:30:523219cd-7078','saga','{"concurrencyPerWorker":100}');
INSERT INTO holdfast_work_runner VALUES('digest','','job','{"concurrencyPerKey":"varies","concurrencyPerWorker":10,"ratePerKey":{"limit":"varies","perMs":1000}}');
INSERT INTO holdfast_work_runner VALUES('hold','','saga','{"concurrencyPerWorker":100}');
INSERT INTO holdfast_work_runner VALUES('index','','saga','{"concurrencyPerWorker":100,"rate":{"limit":1,"perMs":1000}}');
INSERT INTO holdfast_work_runner VALUES('index','host:14100:30:523219cd-7078','saga','{"concurrencyPerWorker":100,"rate":{"limit":1,"perMs":1000}}');
INSERT INTO holdfast_work_runner VALUES('report','','schedule','{"concurrencyPerWorker":100}');
INSERT INTO holdfast_work_runner VALUES('report','host:14100:30:523219cd-7078','schedule','{"concurrencyPerWorker":100}');
CREATE TABLE IF NOT EXISTS "holdfast_work_rate_window" (
  rate_key text primary key,
  window_at_ms integer not null,
  window_ms integer not null,
  used integer not null
) without rowid;
INSERT INTO holdfast_work_rate_window VALUES(replace('digest\nbob','\n',char(10)),1799421644617,1000,1);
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
  retention_ms integer not null default 0, is_early integer,
  primary key (collection, record_key)
);
INSERT INTO holdfast_replica_record VALUES('cart','ada','[["berlin~aPw8kh2s",1799421645070001]]','[["berlin~aPw8kh2s",1799421645070001,{"at":"01a2f5e3510e-0000-berlin","value":"soup"}]]',0,20686664205384,7608969236686,1799421645071,0,NULL);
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
INSERT INTO holdfast_replica_epoch VALUES('0f0c2134-294f-41ef-8ae1-896b23397761',1);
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
INSERT INTO holdfast_replica_change VALUES(301,1,1011899470030);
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
INSERT INTO holdfast_audit VALUES('0604da81-55cf-4cc5-9c4d-d1c11561d112',1799421644673,'ada','data.erase','{"subject":"eve"}','done','{"done":1,"skipped":0,"failed":0,"unknown":0}','[{"id":"1 message with the subject eve","outcome":"done","reason":null}]',NULL,NULL,NULL);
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
INSERT INTO holdfast_history VALUES(1799421600000,'',8,3,2,311,NULL,NULL);
INSERT INTO holdfast_history VALUES(1799421600000,'inbox/greet/members',3,0,0,0,NULL,NULL);
INSERT INTO holdfast_history VALUES(1799421600000,'work/digest',1,0,0,0,NULL,NULL);
INSERT INTO holdfast_history VALUES(1799421600000,'inbox/billing/orders',1,1,1,269,NULL,NULL);
INSERT INTO holdfast_history VALUES(1799421600000,'inbox/kitchen/tickets',2,0,0,0,NULL,NULL);
INSERT INTO holdfast_history VALUES(1799421600000,'inbox/mail/orders',0,0,0,269,NULL,NULL);
INSERT INTO holdfast_history VALUES(1799421600000,'work/checkout',1,2,1,0,NULL,NULL);
INSERT INTO holdfast_history VALUES(1799421600000,'work/hold',0,0,0,311,NULL,NULL);
CREATE TABLE IF NOT EXISTS "holdfast_placement" (subject text primary key, value text not null) without rowid;
CREATE TABLE effect (what text, detail text);
INSERT INTO effect VALUES('club digest bob','');
INSERT INTO effect VALUES('club audit','');
INSERT INTO effect VALUES('club member','{"id":"12116927424380678186","sequence":"0"}');
INSERT INTO effect VALUES('request','');
INSERT INTO effect VALUES('completed reserve','');
INSERT INTO effect VALUES('sleeping reserve','');
INSERT INTO effect VALUES('parent reserve','');
INSERT INTO effect VALUES('waiting reserve','');
INSERT INTO effect VALUES('signalled reserve','');
INSERT INTO effect VALUES('asking reserve','');
INSERT INTO effect VALUES('cancelled reserve','');
INSERT INTO effect VALUES('billing handled','');
INSERT INTO effect VALUES('retrying reserve','');
INSERT INTO effect VALUES('compensating reserve','');
INSERT INTO effect VALUES('stuck reserve','');
INSERT INTO effect VALUES('completed ship','');
INSERT INTO effect VALUES('asking cook','["replies","asking~24ypgml45l","cook"]');
INSERT INTO effect VALUES('cancelled cook','["replies","cancelled~2bz2we7zr9","cook"]');
INSERT INTO effect VALUES('crashed reserve','');
INSERT INTO effect VALUES('given','{"key":"a430cf65-c15d-85c1-886d-74733d03e9c4","context":"EtB9RYRIHuKtWhbV.W1siYmVybGlufmFQdzhraDJzIiwxNzk5NDIxNjQ1MDcwMDAxXV0","id":"7825488622542424286","token":"1799421645010000"}');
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
COMMIT;
