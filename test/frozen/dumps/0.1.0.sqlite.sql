PRAGMA foreign_keys=OFF;
BEGIN TRANSACTION;
CREATE TABLE IF NOT EXISTS "holdfast_schema" (id integer primary key, version integer not null, readable_from integer not null);
INSERT INTO holdfast_schema VALUES(1,1,1);
CREATE TABLE IF NOT EXISTS "holdfast_lease" (scope text not null, name text not null, owner text not null, epoch integer not null, until_ms integer not null, ttl_ms integer not null default 10000, heartbeat text, primary key (scope, name)) without rowid;
INSERT INTO holdfast_lease VALUES('drained','inbox/billing/orders','drain',1,1798357295948,600000,NULL);
INSERT INTO holdfast_lease VALUES('drained','inbox/kitchen/tickets','drain',1,1798357295948,600000,NULL);
INSERT INTO holdfast_lease VALUES('drained','inbox/mail/orders','drain',1,1798357295477,600000,NULL);
INSERT INTO holdfast_lease VALUES('drained','inbox/sagas/replies','drain',1,1798357295948,600000,NULL);
INSERT INTO holdfast_lease VALUES('drained','outbox/default','drain',1,1798357295477,600000,NULL);
INSERT INTO holdfast_lease VALUES('drained','saga/checkout','drain',1,1798357295948,600000,NULL);
INSERT INTO holdfast_lease VALUES('drained','saga/child','drain',1,1798357295948,600000,NULL);
INSERT INTO holdfast_lease VALUES('drained','saga/index','drain',1,1798357295948,600000,NULL);
INSERT INTO holdfast_lease VALUES('drained','saga/report','drain',1,1798357295948,600000,NULL);
INSERT INTO holdfast_lease VALUES('drained','schedule/report','drain',1,1798357295948,600000,NULL);
INSERT INTO holdfast_lease VALUES('inbox/billing/orders','0','host:8621:24:7fd85985-26a9',2,1798357306130,10000,NULL);
INSERT INTO holdfast_lease VALUES('inbox/billing/orders','1','host:8621:24:7fd85985-26a9',2,1798357306130,10000,NULL);
INSERT INTO holdfast_lease VALUES('inbox/billing/orders','2','host:8621:24:7fd85985-26a9',2,1798357306130,10000,NULL);
INSERT INTO holdfast_lease VALUES('inbox/billing/orders','3','host:8621:24:7fd85985-26a9',2,1798357306130,10000,NULL);
INSERT INTO holdfast_lease VALUES('inbox/billing/orders','4','host:8621:24:7fd85985-26a9',2,1798357306130,10000,NULL);
INSERT INTO holdfast_lease VALUES('inbox/billing/orders','5','host:8621:24:7fd85985-26a9',2,1798357306130,10000,NULL);
INSERT INTO holdfast_lease VALUES('inbox/billing/orders','6','host:8621:24:7fd85985-26a9',2,1798357306130,10000,NULL);
INSERT INTO holdfast_lease VALUES('inbox/billing/orders','7','host:8621:24:7fd85985-26a9',2,1798357306130,10000,NULL);
INSERT INTO holdfast_lease VALUES('inbox/billing/orders/members','host:8621:24:7fd85985-26a9','host:8621:24:7fd85985-26a9',1,1798357306118,10000,NULL);
INSERT INTO holdfast_lease VALUES('inbox/kitchen/tickets','0','host:8621:25:7fd85985-26a9',2,1798357306131,10000,NULL);
INSERT INTO holdfast_lease VALUES('inbox/kitchen/tickets','1','host:8621:25:7fd85985-26a9',2,1798357306131,10000,NULL);
INSERT INTO holdfast_lease VALUES('inbox/kitchen/tickets','2','host:8621:25:7fd85985-26a9',2,1798357306131,10000,NULL);
INSERT INTO holdfast_lease VALUES('inbox/kitchen/tickets','3','host:8621:25:7fd85985-26a9',2,1798357306131,10000,NULL);
INSERT INTO holdfast_lease VALUES('inbox/kitchen/tickets','4','host:8621:25:7fd85985-26a9',2,1798357306131,10000,NULL);
INSERT INTO holdfast_lease VALUES('inbox/kitchen/tickets','5','host:8621:25:7fd85985-26a9',2,1798357306131,10000,NULL);
INSERT INTO holdfast_lease VALUES('inbox/kitchen/tickets','6','host:8621:25:7fd85985-26a9',2,1798357306131,10000,NULL);
INSERT INTO holdfast_lease VALUES('inbox/kitchen/tickets','7','host:8621:25:7fd85985-26a9',2,1798357306131,10000,NULL);
INSERT INTO holdfast_lease VALUES('inbox/kitchen/tickets/members','host:8621:25:7fd85985-26a9','host:8621:25:7fd85985-26a9',1,1798357306122,10000,NULL);
INSERT INTO holdfast_lease VALUES('inbox/mail/orders','0','host:8621:15:7fd85985-26a9',1,0,10000,NULL);
INSERT INTO holdfast_lease VALUES('inbox/mail/orders','1','host:8621:15:7fd85985-26a9',1,0,10000,NULL);
INSERT INTO holdfast_lease VALUES('inbox/mail/orders','2','host:8621:15:7fd85985-26a9',1,0,10000,NULL);
INSERT INTO holdfast_lease VALUES('inbox/mail/orders','3','host:8621:15:7fd85985-26a9',1,0,10000,NULL);
INSERT INTO holdfast_lease VALUES('inbox/mail/orders','4','host:8621:15:7fd85985-26a9',1,0,10000,NULL);
INSERT INTO holdfast_lease VALUES('inbox/mail/orders','5','host:8621:15:7fd85985-26a9',1,0,10000,NULL);
INSERT INTO holdfast_lease VALUES('inbox/mail/orders','6','host:8621:15:7fd85985-26a9',1,0,10000,NULL);
INSERT INTO holdfast_lease VALUES('inbox/mail/orders','7','host:8621:15:7fd85985-26a9',1,0,10000,NULL);
INSERT INTO holdfast_lease VALUES('inbox/sagas/replies','0','host:8621:26:7fd85985-26a9',2,1798357306133,10000,NULL);
INSERT INTO holdfast_lease VALUES('inbox/sagas/replies','1','host:8621:26:7fd85985-26a9',2,1798357306133,10000,NULL);
INSERT INTO holdfast_lease VALUES('inbox/sagas/replies','2','host:8621:26:7fd85985-26a9',2,1798357306133,10000,NULL);
INSERT INTO holdfast_lease VALUES('inbox/sagas/replies','3','host:8621:26:7fd85985-26a9',2,1798357306133,10000,NULL);
INSERT INTO holdfast_lease VALUES('inbox/sagas/replies','4','host:8621:26:7fd85985-26a9',2,1798357306133,10000,NULL);
INSERT INTO holdfast_lease VALUES('inbox/sagas/replies','5','host:8621:26:7fd85985-26a9',2,1798357306133,10000,NULL);
INSERT INTO holdfast_lease VALUES('inbox/sagas/replies','6','host:8621:26:7fd85985-26a9',2,1798357306133,10000,NULL);
INSERT INTO holdfast_lease VALUES('inbox/sagas/replies','7','host:8621:26:7fd85985-26a9',2,1798357306133,10000,NULL);
INSERT INTO holdfast_lease VALUES('inbox/sagas/replies/members','host:8621:26:7fd85985-26a9','host:8621:26:7fd85985-26a9',1,1798357306128,10000,NULL);
INSERT INTO holdfast_lease VALUES('outbox/default/members','host:8621:23:7fd85985-26a9','host:8621:23:7fd85985-26a9',1,1798357306117,10000,NULL);
INSERT INTO holdfast_lease VALUES('saga/checkout','checkout/0','host:8621:22:7fd85985-26a9',2,1798357306121,10000,NULL);
INSERT INTO holdfast_lease VALUES('saga/checkout','checkout/1','host:8621:22:7fd85985-26a9',2,1798357306121,10000,NULL);
INSERT INTO holdfast_lease VALUES('saga/checkout','checkout/10','host:8621:22:7fd85985-26a9',2,1798357306121,10000,NULL);
INSERT INTO holdfast_lease VALUES('saga/checkout','checkout/11','host:8621:22:7fd85985-26a9',2,1798357306121,10000,NULL);
INSERT INTO holdfast_lease VALUES('saga/checkout','checkout/12','host:8621:22:7fd85985-26a9',2,1798357306121,10000,NULL);
INSERT INTO holdfast_lease VALUES('saga/checkout','checkout/13','host:8621:22:7fd85985-26a9',2,1798357306121,10000,NULL);
INSERT INTO holdfast_lease VALUES('saga/checkout','checkout/14','host:8621:22:7fd85985-26a9',2,1798357306121,10000,NULL);
INSERT INTO holdfast_lease VALUES('saga/checkout','checkout/15','host:8621:22:7fd85985-26a9',2,1798357306121,10000,NULL);
INSERT INTO holdfast_lease VALUES('saga/checkout','checkout/16','host:8621:22:7fd85985-26a9',2,1798357306121,10000,NULL);
INSERT INTO holdfast_lease VALUES('saga/checkout','checkout/17','host:8621:22:7fd85985-26a9',2,1798357306121,10000,NULL);
INSERT INTO holdfast_lease VALUES('saga/checkout','checkout/18','host:8621:22:7fd85985-26a9',2,1798357306121,10000,NULL);
INSERT INTO holdfast_lease VALUES('saga/checkout','checkout/19','host:8621:22:7fd85985-26a9',2,1798357306121,10000,NULL);
INSERT INTO holdfast_lease VALUES('saga/checkout','checkout/2','host:8621:22:7fd85985-26a9',2,1798357306121,10000,NULL);
INSERT INTO holdfast_lease VALUES('saga/checkout','checkout/3','host:8621:22:7fd85985-26a9',2,1798357306121,10000,NULL);
INSERT INTO holdfast_lease VALUES('saga/checkout','checkout/4','host:8621:22:7fd85985-26a9',2,1798357306121,10000,NULL);
INSERT INTO holdfast_lease VALUES('saga/checkout','checkout/5','host:8621:22:7fd85985-26a9',2,1798357306121,10000,NULL);
INSERT INTO holdfast_lease VALUES('saga/checkout','checkout/6','host:8621:22:7fd85985-26a9',2,1798357306121,10000,NULL);
INSERT INTO holdfast_lease VALUES('saga/checkout','checkout/7','host:8621:22:7fd85985-26a9',2,1798357306121,10000,NULL);
INSERT INTO holdfast_lease VALUES('saga/checkout','checkout/8','host:8621:22:7fd85985-26a9',2,1798357306121,10000,NULL);
INSERT INTO holdfast_lease VALUES('saga/checkout','checkout/9','host:8621:22:7fd85985-26a9',2,1798357306121,10000,NULL);
INSERT INTO holdfast_lease VALUES('saga/checkout/members','host:8621:22:7fd85985-26a9','host:8621:22:7fd85985-26a9',1,1798357306113,10000,NULL);
INSERT INTO holdfast_lease VALUES('saga/child','child/0','host:8621:22:7fd85985-26a9',2,1798357306126,10000,NULL);
INSERT INTO holdfast_lease VALUES('saga/child','child/1','host:8621:22:7fd85985-26a9',2,1798357306126,10000,NULL);
INSERT INTO holdfast_lease VALUES('saga/child','child/10','host:8621:22:7fd85985-26a9',2,1798357306126,10000,NULL);
INSERT INTO holdfast_lease VALUES('saga/child','child/11','host:8621:22:7fd85985-26a9',2,1798357306126,10000,NULL);
INSERT INTO holdfast_lease VALUES('saga/child','child/12','host:8621:22:7fd85985-26a9',2,1798357306126,10000,NULL);
INSERT INTO holdfast_lease VALUES('saga/child','child/13','host:8621:22:7fd85985-26a9',2,1798357306126,10000,NULL);
INSERT INTO holdfast_lease VALUES('saga/child','child/14','host:8621:22:7fd85985-26a9',2,1798357306126,10000,NULL);
INSERT INTO holdfast_lease VALUES('saga/child','child/15','host:8621:22:7fd85985-26a9',2,1798357306126,10000,NULL);
INSERT INTO holdfast_lease VALUES('saga/child','child/16','host:8621:22:7fd85985-26a9',2,1798357306126,10000,NULL);
INSERT INTO holdfast_lease VALUES('saga/child','child/17','host:8621:22:7fd85985-26a9',2,1798357306126,10000,NULL);
INSERT INTO holdfast_lease VALUES('saga/child','child/18','host:8621:22:7fd85985-26a9',2,1798357306126,10000,NULL);
INSERT INTO holdfast_lease VALUES('saga/child','child/19','host:8621:22:7fd85985-26a9',2,1798357306126,10000,NULL);
INSERT INTO holdfast_lease VALUES('saga/child','child/2','host:8621:22:7fd85985-26a9',2,1798357306126,10000,NULL);
INSERT INTO holdfast_lease VALUES('saga/child','child/3','host:8621:22:7fd85985-26a9',2,1798357306126,10000,NULL);
INSERT INTO holdfast_lease VALUES('saga/child','child/4','host:8621:22:7fd85985-26a9',2,1798357306126,10000,NULL);
INSERT INTO holdfast_lease VALUES('saga/child','child/5','host:8621:22:7fd85985-26a9',2,1798357306126,10000,NULL);
INSERT INTO holdfast_lease VALUES('saga/child','child/6','host:8621:22:7fd85985-26a9',2,1798357306126,10000,NULL);
INSERT INTO holdfast_lease VALUES('saga/child','child/7','host:8621:22:7fd85985-26a9',2,1798357306126,10000,NULL);
INSERT INTO holdfast_lease VALUES('saga/child','child/8','host:8621:22:7fd85985-26a9',2,1798357306126,10000,NULL);
INSERT INTO holdfast_lease VALUES('saga/child','child/9','host:8621:22:7fd85985-26a9',2,1798357306126,10000,NULL);
INSERT INTO holdfast_lease VALUES('saga/child/members','host:8621:22:7fd85985-26a9','host:8621:22:7fd85985-26a9',1,1798357306115,10000,NULL);
INSERT INTO holdfast_lease VALUES('saga/index','index/0','host:8621:22:7fd85985-26a9',2,1798357306127,10000,NULL);
INSERT INTO holdfast_lease VALUES('saga/index','index/1','host:8621:22:7fd85985-26a9',2,1798357306127,10000,NULL);
INSERT INTO holdfast_lease VALUES('saga/index','index/10','host:8621:22:7fd85985-26a9',2,1798357306127,10000,NULL);
INSERT INTO holdfast_lease VALUES('saga/index','index/11','host:8621:22:7fd85985-26a9',2,1798357306127,10000,NULL);
INSERT INTO holdfast_lease VALUES('saga/index','index/12','host:8621:22:7fd85985-26a9',2,1798357306127,10000,NULL);
INSERT INTO holdfast_lease VALUES('saga/index','index/13','host:8621:22:7fd85985-26a9',2,1798357306127,10000,NULL);
INSERT INTO holdfast_lease VALUES('saga/index','index/14','host:8621:22:7fd85985-26a9',2,1798357306127,10000,NULL);
INSERT INTO holdfast_lease VALUES('saga/index','index/15','host:8621:22:7fd85985-26a9',2,1798357306127,10000,NULL);
INSERT INTO holdfast_lease VALUES('saga/index','index/16','host:8621:22:7fd85985-26a9',2,1798357306127,10000,NULL);
INSERT INTO holdfast_lease VALUES('saga/index','index/17','host:8621:22:7fd85985-26a9',2,1798357306127,10000,NULL);
INSERT INTO holdfast_lease VALUES('saga/index','index/18','host:8621:22:7fd85985-26a9',2,1798357306127,10000,NULL);
INSERT INTO holdfast_lease VALUES('saga/index','index/19','host:8621:22:7fd85985-26a9',2,1798357306127,10000,NULL);
INSERT INTO holdfast_lease VALUES('saga/index','index/2','host:8621:22:7fd85985-26a9',2,1798357306127,10000,NULL);
INSERT INTO holdfast_lease VALUES('saga/index','index/3','host:8621:22:7fd85985-26a9',2,1798357306127,10000,NULL);
INSERT INTO holdfast_lease VALUES('saga/index','index/4','host:8621:22:7fd85985-26a9',2,1798357306127,10000,NULL);
INSERT INTO holdfast_lease VALUES('saga/index','index/5','host:8621:22:7fd85985-26a9',2,1798357306127,10000,NULL);
INSERT INTO holdfast_lease VALUES('saga/index','index/6','host:8621:22:7fd85985-26a9',2,1798357306127,10000,NULL);
INSERT INTO holdfast_lease VALUES('saga/index','index/7','host:8621:22:7fd85985-26a9',2,1798357306127,10000,NULL);
INSERT INTO holdfast_lease VALUES('saga/index','index/8','host:8621:22:7fd85985-26a9',2,1798357306127,10000,NULL);
INSERT INTO holdfast_lease VALUES('saga/index','index/9','host:8621:22:7fd85985-26a9',2,1798357306127,10000,NULL);
INSERT INTO holdfast_lease VALUES('saga/index/members','host:8621:22:7fd85985-26a9','host:8621:22:7fd85985-26a9',1,1798357306115,10000,NULL);
INSERT INTO holdfast_lease VALUES('saga/report','report/0','host:8621:22:7fd85985-26a9',2,1798357306128,10000,NULL);
INSERT INTO holdfast_lease VALUES('saga/report','report/1','host:8621:22:7fd85985-26a9',2,1798357306128,10000,NULL);
INSERT INTO holdfast_lease VALUES('saga/report','report/10','host:8621:22:7fd85985-26a9',2,1798357306128,10000,NULL);
INSERT INTO holdfast_lease VALUES('saga/report','report/11','host:8621:22:7fd85985-26a9',2,1798357306128,10000,NULL);
INSERT INTO holdfast_lease VALUES('saga/report','report/12','host:8621:22:7fd85985-26a9',2,1798357306128,10000,NULL);
INSERT INTO holdfast_lease VALUES('saga/report','report/13','host:8621:22:7fd85985-26a9',2,1798357306128,10000,NULL);
INSERT INTO holdfast_lease VALUES('saga/report','report/14','host:8621:22:7fd85985-26a9',2,1798357306128,10000,NULL);
INSERT INTO holdfast_lease VALUES('saga/report','report/15','host:8621:22:7fd85985-26a9',2,1798357306128,10000,NULL);
INSERT INTO holdfast_lease VALUES('saga/report','report/16','host:8621:22:7fd85985-26a9',2,1798357306128,10000,NULL);
INSERT INTO holdfast_lease VALUES('saga/report','report/17','host:8621:22:7fd85985-26a9',2,1798357306128,10000,NULL);
INSERT INTO holdfast_lease VALUES('saga/report','report/18','host:8621:22:7fd85985-26a9',2,1798357306128,10000,NULL);
INSERT INTO holdfast_lease VALUES('saga/report','report/19','host:8621:22:7fd85985-26a9',2,1798357306128,10000,NULL);
INSERT INTO holdfast_lease VALUES('saga/report','report/2','host:8621:22:7fd85985-26a9',2,1798357306128,10000,NULL);
INSERT INTO holdfast_lease VALUES('saga/report','report/3','host:8621:22:7fd85985-26a9',2,1798357306128,10000,NULL);
INSERT INTO holdfast_lease VALUES('saga/report','report/4','host:8621:22:7fd85985-26a9',2,1798357306128,10000,NULL);
INSERT INTO holdfast_lease VALUES('saga/report','report/5','host:8621:22:7fd85985-26a9',2,1798357306128,10000,NULL);
INSERT INTO holdfast_lease VALUES('saga/report','report/6','host:8621:22:7fd85985-26a9',2,1798357306128,10000,NULL);
INSERT INTO holdfast_lease VALUES('saga/report','report/7','host:8621:22:7fd85985-26a9',2,1798357306128,10000,NULL);
INSERT INTO holdfast_lease VALUES('saga/report','report/8','host:8621:22:7fd85985-26a9',2,1798357306128,10000,NULL);
INSERT INTO holdfast_lease VALUES('saga/report','report/9','host:8621:22:7fd85985-26a9',2,1798357306128,10000,NULL);
INSERT INTO holdfast_lease VALUES('saga/report/members','host:8621:22:7fd85985-26a9','host:8621:22:7fd85985-26a9',1,1798357306117,10000,NULL);
CREATE TABLE IF NOT EXISTS "holdfast_heartbeat" (id text not null, beat integer not null, until_ms integer not null, ttl_ms integer not null, primary key (id, beat));
INSERT INTO holdfast_heartbeat VALUES('50d2716c-8de0-4caa-b7c9-b7e7611e3be7',1,1798357305429,10000);
INSERT INTO holdfast_heartbeat VALUES('cd0ce565-5ea9-4ea8-be76-d1956cf60acb',4,1798357305617,10000);
INSERT INTO holdfast_heartbeat VALUES('5ac4c464-3545-49a1-9997-598a95c779ea',4,1798357306117,10000);
CREATE TABLE IF NOT EXISTS "holdfast_idempotency_record" (scope text not null, id text not null, phase text not null, epoch integer not null, result text, recorded_at_ms integer not null, retention_ms integer not null default 604800000, primary key (scope, id, phase)) without rowid;
INSERT INTO holdfast_idempotency_record VALUES('inbox/billing','dead','orders',1,NULL,1798357295836,315360000000);
INSERT INTO holdfast_idempotency_record VALUES('inbox/billing','handled','orders',1,NULL,1798357295829,315360000000);
INSERT INTO holdfast_idempotency_record VALUES('inbox/kitchen','asking~w5wr8jxza/cook:do','tickets',1,NULL,1798357295911,604800000);
INSERT INTO holdfast_idempotency_record VALUES('inbox/kitchen','cancelled~26cjnbi77l/cook:do','tickets',1,NULL,1798357295916,604800000);
INSERT INTO holdfast_idempotency_record VALUES('once','k','ada',0,'dCNOmK_nSY-12vHzasLXiswzlGT5UHA7jAGYkvmCuQs {"at":{"$holdfast":"Date","value":"1970-01-01T00:00:00.000Z"},"cents":{"$holdfast":"bigint","value":"1152921504606846976"},"tags":{"$holdfast":"Set","value":["é"]},"bytes":{"$holdfast":"Uint8Array","value":"AP8="}}',1798357295496,315360000000);
INSERT INTO holdfast_idempotency_record VALUES('participant/messages','asking~w5wr8jxza','',0,NULL,1798357295912,315360000000);
INSERT INTO holdfast_idempotency_record VALUES('participant/messages','asking~w5wr8jxza','cook/do',0,NULL,1798357295912,315360000000);
INSERT INTO holdfast_idempotency_record VALUES('participant/messages','cancelled~26cjnbi77l','',0,NULL,1798357295916,315360000000);
INSERT INTO holdfast_idempotency_record VALUES('participant/messages','cancelled~26cjnbi77l','cook/do',0,NULL,1798357295916,315360000000);
CREATE TABLE IF NOT EXISTS "holdfast_fence" (resource text primary key, token integer not null, holder text not null) without rowid;
INSERT INTO holdfast_fence VALUES('import',1798357296090000,'host:8621:21:7fd85985-26a9/1');
CREATE TABLE IF NOT EXISTS "holdfast_outbox" (
  sequence integer primary key autoincrement,
  name text not null,
  partition_no integer not null,
  has_random_id integer not null default 0,
  published_at_ms integer not null default (cast((julianday('now') - 2440587.5) * 86400000.0 as integer)),
  message_id text not null,
  topic text not null,
  message_key text,
  payload text not null,
  headers text
);
INSERT INTO holdfast_outbox VALUES(7,'replica',6,0,1798357296291,'4cfefd06-7a2c-494e-adbd-55abe7ed2f6d','replica.default','EtB9RYRIHuKtWhbV','{"v":1,"kind":"change","from":"berlin","at":"01a2b672a496-0000-berlin","collection":"cart","key":"ada","state":{"context":[["berlin",1798357296278001]],"alive":[["berlin",1798357296278001,{"at":"01a2b672a496-0000-berlin","value":"soup"}]]}}',NULL);
INSERT INTO holdfast_outbox VALUES(8,'default',9,1,1798357296291,'992a78f0-493c-47e5-a4ef-c8786b4880cf','orders','parked','{"type":"placed","data":{"key":"parked","name":"unsent"}}','{"holdfast-retention":"315360000000,"}');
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
INSERT INTO holdfast_outbox_later VALUES(1,'default',13,1798443695500,1798357295500,'delayed','orders','delayed','{"type":"placed","data":{"key":"delayed","name":"delayed"}}','{"holdfast-retention":"315360000000,"}');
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
INSERT INTO holdfast_dead_letter VALUES('923fef93-fff4-4dce-aef7-3856fb06fbb4','inbox/billing',7,1,0,0,1798357295836,1798357295498,'dead','orders','dead','{"type":"placed","data":{"key":"dead","name":"dead"}}','{"holdfast-retention":"315360000000,"}','no such customer','924c9702de','{"group":"924c9702de","headline":"no such customer","name":"HoldfastError","message":"no such customer","code":"MESSAGE_INVALID","outcome":"not-applied"}');
CREATE TABLE IF NOT EXISTS "holdfast_inbox_attempt" (scope text not null, id text not null, phase text not null, attempts integer not null, started_at_ms integer not null, primary key (scope, id, phase)) without rowid;
CREATE TABLE IF NOT EXISTS "holdfast_inbox_session" (scope text not null, partition_no integer not null, owner text not null, primary key (scope, partition_no));
INSERT INTO holdfast_inbox_session VALUES('inbox/billing/orders',0,'host:8621:24:7fd85985-26a9');
INSERT INTO holdfast_inbox_session VALUES('inbox/billing/orders',1,'host:8621:24:7fd85985-26a9');
INSERT INTO holdfast_inbox_session VALUES('inbox/billing/orders',2,'host:8621:24:7fd85985-26a9');
INSERT INTO holdfast_inbox_session VALUES('inbox/billing/orders',3,'host:8621:24:7fd85985-26a9');
INSERT INTO holdfast_inbox_session VALUES('inbox/billing/orders',4,'host:8621:24:7fd85985-26a9');
INSERT INTO holdfast_inbox_session VALUES('inbox/billing/orders',5,'host:8621:24:7fd85985-26a9');
INSERT INTO holdfast_inbox_session VALUES('inbox/billing/orders',6,'host:8621:24:7fd85985-26a9');
INSERT INTO holdfast_inbox_session VALUES('inbox/billing/orders',7,'host:8621:24:7fd85985-26a9');
INSERT INTO holdfast_inbox_session VALUES('inbox/kitchen/tickets',0,'host:8621:25:7fd85985-26a9');
INSERT INTO holdfast_inbox_session VALUES('inbox/kitchen/tickets',1,'host:8621:25:7fd85985-26a9');
INSERT INTO holdfast_inbox_session VALUES('inbox/kitchen/tickets',2,'host:8621:25:7fd85985-26a9');
INSERT INTO holdfast_inbox_session VALUES('inbox/kitchen/tickets',3,'host:8621:25:7fd85985-26a9');
INSERT INTO holdfast_inbox_session VALUES('inbox/kitchen/tickets',4,'host:8621:25:7fd85985-26a9');
INSERT INTO holdfast_inbox_session VALUES('inbox/kitchen/tickets',5,'host:8621:25:7fd85985-26a9');
INSERT INTO holdfast_inbox_session VALUES('inbox/kitchen/tickets',6,'host:8621:25:7fd85985-26a9');
INSERT INTO holdfast_inbox_session VALUES('inbox/kitchen/tickets',7,'host:8621:25:7fd85985-26a9');
INSERT INTO holdfast_inbox_session VALUES('inbox/sagas/replies',0,'host:8621:26:7fd85985-26a9');
INSERT INTO holdfast_inbox_session VALUES('inbox/sagas/replies',1,'host:8621:26:7fd85985-26a9');
INSERT INTO holdfast_inbox_session VALUES('inbox/sagas/replies',2,'host:8621:26:7fd85985-26a9');
INSERT INTO holdfast_inbox_session VALUES('inbox/sagas/replies',3,'host:8621:26:7fd85985-26a9');
INSERT INTO holdfast_inbox_session VALUES('inbox/sagas/replies',4,'host:8621:26:7fd85985-26a9');
INSERT INTO holdfast_inbox_session VALUES('inbox/sagas/replies',5,'host:8621:26:7fd85985-26a9');
INSERT INTO holdfast_inbox_session VALUES('inbox/sagas/replies',6,'host:8621:26:7fd85985-26a9');
INSERT INTO holdfast_inbox_session VALUES('inbox/sagas/replies',7,'host:8621:26:7fd85985-26a9');
CREATE TABLE IF NOT EXISTS "holdfast_inbox_parked" (scope text not null, topic text not null, partition_no integer not null, key_queue text not null, sequence integer not null, attempt integer not null, parked_at_ms integer not null, due_at_ms integer not null, published_at_ms text not null, message_id text not null, message_key text, headers text not null, payload text not null, error text, request text, primary key (message_id, scope, topic));
INSERT INTO holdfast_inbox_parked VALUES('inbox/billing','orders',1,'key parked',1798357295687001,2,1798357295684,1798431131077,'1798357295499','parked','parked','{"holdfast-retention":"315360000000,"}','{"type":"placed","data":{"key":"parked","name":"parked"}}','{"group":"ad87ef1434","headline":"the service fails","name":"Error","message":"the service fails"}',NULL);
INSERT INTO holdfast_inbox_parked VALUES('inbox/billing','orders',1,'key parked',1798357295687002,1,1798357295684,1798357295829,'1798357295499','behind','parked','{"holdfast-retention":"315360000000,"}','{"type":"placed","data":{"key":"parked","name":"behind"}}',NULL,NULL);
CREATE TABLE IF NOT EXISTS "holdfast_queue_head" (id integer primary key, next_offset integer not null default 0, broker text) without rowid;
INSERT INTO holdfast_queue_head VALUES(1,6,NULL);
CREATE TABLE IF NOT EXISTS "holdfast_queue_topic" (topic text primary key, removed integer not null, first_offset integer not null default 0);
INSERT INTO holdfast_queue_topic VALUES('orders',0,0);
INSERT INTO holdfast_queue_topic VALUES('tickets',0,0);
INSERT INTO holdfast_queue_topic VALUES('replies',0,0);
CREATE TABLE IF NOT EXISTS "holdfast_queue_group" (id integer primary key, topic text not null, group_name text not null, partitions integer not null, unique (topic, group_name));
INSERT INTO holdfast_queue_group VALUES(24918670079363,'tickets','kitchen',8);
INSERT INTO holdfast_queue_group VALUES(79133791286513,'orders','mail',8);
INSERT INTO holdfast_queue_group VALUES(90671867374067,'orders','billing',8);
INSERT INTO holdfast_queue_group VALUES(102382586885519,'replies','sagas',8);
CREATE TABLE IF NOT EXISTS "holdfast_consumer" (topic text not null, name text not null, group_name text not null, renames integer not null default 0, removed_at_offset integer, primary key (topic, name));
INSERT INTO holdfast_consumer VALUES('orders','mail','mail',0,NULL);
INSERT INTO holdfast_consumer VALUES('orders','billing','billing',0,NULL);
INSERT INTO holdfast_consumer VALUES('tickets','kitchen','kitchen',0,NULL);
INSERT INTO holdfast_consumer VALUES('replies','sagas','sagas',0,NULL);
CREATE TABLE IF NOT EXISTS "holdfast_queue_message" (log_offset integer not null, published_at_ms integer not null, appended_at_ms integer not null, partition_no smallint not null, has_random_id smallint not null default 0, topic text not null, message_id text not null, message_key text, payload text not null, headers text, primary key (topic, log_offset)) without rowid;
INSERT INTO holdfast_queue_message VALUES(0,1798357295498,1798357295684,13,0,'orders','handled','handled','{"type":"placed","data":{"key":"handled","name":"handled"}}','{"holdfast-retention":"315360000000,"}');
INSERT INTO holdfast_queue_message VALUES(1,1798357295498,1798357295684,7,0,'orders','dead','dead','{"type":"placed","data":{"key":"dead","name":"dead"}}','{"holdfast-retention":"315360000000,"}');
INSERT INTO holdfast_queue_message VALUES(2,1798357295499,1798357295684,9,0,'orders','parked','parked','{"type":"placed","data":{"key":"parked","name":"parked"}}','{"holdfast-retention":"315360000000,"}');
INSERT INTO holdfast_queue_message VALUES(3,1798357295499,1798357295684,9,0,'orders','behind','parked','{"type":"placed","data":{"key":"parked","name":"behind"}}','{"holdfast-retention":"315360000000,"}');
INSERT INTO holdfast_queue_message VALUES(4,1798357295883,1798357295908,11,0,'tickets','asking~w5wr8jxza/cook:do','asking','{"type":"create","data":"asking"}','{"holdfast-reply-topic":"replies","holdfast-saga":"asking~w5wr8jxza","holdfast-step":"cook","holdfast-phase":"do","holdfast-epoch":"1"}');
INSERT INTO holdfast_queue_message VALUES(5,1798357295883,1798357295908,15,0,'tickets','cancelled~26cjnbi77l/cook:do','cancelled','{"type":"create","data":"cancelled"}','{"holdfast-reply-topic":"replies","holdfast-saga":"cancelled~26cjnbi77l","holdfast-step":"cook","holdfast-phase":"do","holdfast-epoch":"1"}');
CREATE TABLE IF NOT EXISTS "holdfast_queue_pending" (group_id integer not null, log_offset integer not null, appended_at_ms integer not null, partition_no integer not null, primary key (group_id, partition_no, log_offset)) without rowid;
INSERT INTO holdfast_queue_pending VALUES(79133791286513,2,1798357295684,1);
INSERT INTO holdfast_queue_pending VALUES(79133791286513,3,1798357295684,1);
INSERT INTO holdfast_queue_pending VALUES(79133791286513,0,1798357295684,5);
INSERT INTO holdfast_queue_pending VALUES(79133791286513,1,1798357295684,7);
CREATE TABLE IF NOT EXISTS "holdfast_two_phase_log" (name text primary key, id text not null, verified text not null default '{}', pruned_before_ms integer not null default 0) without rowid;
CREATE TABLE IF NOT EXISTS "holdfast_two_phase" (id text primary key, log text not null, decision text not null, participants text not null, decided_by text not null, begun_at_ms integer not null, decided_at_ms integer not null, finished_at_ms integer, lost_in text, xid integer, retention_ms integer not null default 3600000) without rowid;
CREATE TABLE IF NOT EXISTS "holdfast_two_phase_receipt" (log text not null, participant text not null, begun_at_ms integer not null, id text not null, primary key (log, participant, begun_at_ms, id)) without rowid;
CREATE TABLE IF NOT EXISTS "holdfast_two_phase_pruned" (log text not null, participant text not null, before_ms integer not null, primary key (log, participant)) without rowid;
CREATE TABLE IF NOT EXISTS "holdfast_lock" (name text primary key, token integer not null, entries text not null, changed_ms integer not null) without rowid;
INSERT INTO holdfast_lock VALUES('import',1798357296090000,'[{"holder":"host:8621:21:7fd85985-26a9/1","mode":"exclusive","limit":1,"leftMs":5000,"ageMs":0,"behind":0}]',1798357296090);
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
  partition_name text not null,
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
  due_at_ms integer,
  held_epoch integer,
  held_at_ms integer,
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
INSERT INTO holdfast_saga VALUES(130998798677492,1798357295502,NULL,NULL,315360000000,0,0,'completed','checkout','checkout/0',NULL,NULL,NULL,NULL,NULL,'jKfSbg1zaAx6lvfY','"completed"',NULL,NULL,0,0,1,0,0,0,NULL,NULL,NULL,NULL,1798357295779,1798357295901,'completed','{"at":{"$holdfast":"Date","value":"1970-01-01T00:00:00.000Z"},"cents":{"$holdfast":"bigint","value":"1152921504606846976"},"tags":{"$holdfast":"Set","value":["é"]},"bytes":{"$holdfast":"Uint8Array","value":"AP8="}}',NULL);
INSERT INTO holdfast_saga VALUES(60765507584048,1798357295502,NULL,NULL,315360000000,0,0,'sleeping','checkout','checkout/10',NULL,NULL,NULL,NULL,NULL,'vtU38ODCjkEJXXvN','"sleeping"',NULL,NULL,0,0,1,0,0,0,NULL,NULL,1798443695855,NULL,1798357295779,NULL,'running',NULL,'sleep "wait"');
INSERT INTO holdfast_saga VALUES(269628765728892,1798357295503,NULL,NULL,315360000000,0,0,'parent','checkout','checkout/2',NULL,NULL,NULL,NULL,NULL,'Z9cwxzeiDFobfrmb','"parent"',NULL,NULL,0,0,1,0,0,0,NULL,NULL,NULL,NULL,1798357295779,NULL,'running',NULL,'saga "parent/child"');
INSERT INTO holdfast_saga VALUES(172474346797150,1798357295503,NULL,NULL,315360000000,0,0,'waiting','checkout','checkout/10',NULL,NULL,NULL,NULL,NULL,'Wem_IMAoB8PLYXod','"waiting"',NULL,NULL,0,0,1,0,0,0,NULL,NULL,NULL,NULL,1798357295779,NULL,'running',NULL,'signal "approved"');
INSERT INTO holdfast_saga VALUES(32491602569070,1798357295511,NULL,NULL,315360000000,0,0,'signalled','checkout','checkout/15',NULL,NULL,NULL,NULL,NULL,'MVHkhBTzvk0oRRp5','"signalled"',NULL,NULL,0,0,1,0,0,0,NULL,NULL,NULL,NULL,1798357295779,NULL,'running',NULL,'signal "approved"');
INSERT INTO holdfast_saga VALUES(90738641848006,1798357295512,NULL,NULL,315360000000,0,0,'asking','checkout','checkout/11',NULL,NULL,NULL,NULL,NULL,'NSsBwZpdteKzNkN8','"asking"',NULL,NULL,0,0,1,0,0,0,NULL,NULL,NULL,NULL,1798357295779,NULL,'running',NULL,'the reply to "cook"');
INSERT INTO holdfast_saga VALUES(221029711662081,1798357295512,NULL,NULL,315360000000,0,0,'cancelled','checkout','checkout/15',NULL,NULL,NULL,NULL,NULL,'Mv01wqzc6cDmFihD','"cancelled"',NULL,NULL,0,0,1,0,0,0,NULL,NULL,NULL,NULL,1798357295779,NULL,'running',NULL,'the reply to "cook"');
INSERT INTO holdfast_saga VALUES(230996865965983,1798357295512,NULL,NULL,315360000000,0,0,'retrying','checkout','checkout/2',NULL,NULL,NULL,NULL,NULL,'h9hbsnjpM2VrNDb-','"retrying"',NULL,NULL,0,0,1,0,0,0,NULL,NULL,1798357296209,2,1798357296227,NULL,'running',NULL,'retry of do "charge"');
INSERT INTO holdfast_saga VALUES(150890792743917,1798357295512,NULL,NULL,315360000000,0,0,'compensating','checkout','checkout/13',NULL,NULL,NULL,NULL,NULL,'vrutQc-XKEoNYDf3','"compensating"',NULL,NULL,0,0,1,0,0,0,NULL,NULL,1798357296209,2,1798357296227,NULL,'compensating',NULL,'retry of compensate "reserve"');
INSERT INTO holdfast_saga VALUES(139821015100747,1798357295513,NULL,NULL,315360000000,0,0,'stuck','checkout','checkout/2',NULL,NULL,NULL,NULL,NULL,'8GKjV9dYpOPYHu5z','"stuck"',NULL,NULL,0,0,1,0,0,0,NULL,NULL,NULL,NULL,1798357295779,NULL,'stuck',NULL,'{"group":"ad87ef1434","headline":"compensate of step \"reserve\" failed: the service fails","name":"Error","message":"the service fails","during":"compensate of step \"reserve\"","position":"0","phase":"compensate"}');
INSERT INTO holdfast_saga VALUES(215906812332103,1798357295513,NULL,NULL,315360000000,0,0,'delayed','checkout','checkout/13',NULL,NULL,NULL,NULL,NULL,'JZxj9vS9O1HIWokS','"delayed"',NULL,NULL,0,0,0,0,0,0,NULL,NULL,1798443695513,NULL,NULL,NULL,'running',NULL,NULL);
INSERT INTO holdfast_saga VALUES(36384991072180,1798357295514,NULL,NULL,2592000000,0,0,'42009a50-05ad-4889-82e1-005a8f3277d4','index','index/10',NULL,NULL,'','page',NULL,'hBSe1SrjMv-5LVbU','"last"',NULL,NULL,0,0,0,0,0,0,NULL,NULL,1798443695514,NULL,NULL,NULL,'running',NULL,NULL);
INSERT INTO holdfast_saga VALUES(202809745779635,1798357295882,NULL,269628765728892,315360000000,0,0,'parent/child','child','child/8','parent',NULL,NULL,NULL,NULL,'K-iMpCQsduglOsYk','null',NULL,NULL,0,0,1,0,0,0,NULL,NULL,1798443695894,NULL,1798357295892,NULL,'running',NULL,'sleep "wait"');
INSERT INTO holdfast_saga VALUES(104987988554041,1798357296233,NULL,NULL,315360000000,0,0,'crashed','checkout','checkout/0',NULL,NULL,NULL,NULL,NULL,'oWISMgFX5keyYUOa','"crashed"',NULL,NULL,0,0,1,0,0,0,NULL,NULL,1798357296233,2,NULL,NULL,'running',NULL,NULL);
INSERT INTO holdfast_saga VALUES(236175439957796,1798357296286,NULL,NULL,315360000000,0,0,'new','checkout','checkout/0',NULL,NULL,NULL,NULL,NULL,'CDgtwqxAhKDGwSZg','"new"',NULL,NULL,0,0,1,0,0,0,NULL,NULL,1798357296286,2,NULL,NULL,'running',NULL,NULL);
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
  due_at_ms integer,
  settled_at_ms integer,
  finished_at_ms integer,
  primary key (incarnation, position)
) without rowid;
INSERT INTO holdfast_saga_call VALUES(32491602569070,1798357295781,1,0,0,'0','transaction','reserve',NULL,NULL,0,0,2,1,'done','{"at":{"$holdfast":"Date","value":"1970-01-01T00:00:00.000Z"},"cents":{"$holdfast":"bigint","value":"1152921504606846976"},"tags":{"$holdfast":"Set","value":["é"]},"bytes":{"$holdfast":"Uint8Array","value":"AP8="}}',NULL,NULL,1798357295802,NULL);
INSERT INTO holdfast_saga_call VALUES(32491602569070,1798357295808,2,0,2,'1','step','charge',NULL,NULL,0,0,3,1,'done',NULL,NULL,NULL,1798357295854,NULL);
INSERT INTO holdfast_saga_call VALUES(60765507584048,1798357295781,1,0,0,'0','transaction','reserve',NULL,NULL,0,0,2,1,'done','{"at":{"$holdfast":"Date","value":"1970-01-01T00:00:00.000Z"},"cents":{"$holdfast":"bigint","value":"1152921504606846976"},"tags":{"$holdfast":"Set","value":["é"]},"bytes":{"$holdfast":"Uint8Array","value":"AP8="}}',NULL,NULL,1798357295784,NULL);
INSERT INTO holdfast_saga_call VALUES(60765507584048,1798357295808,2,0,2,'1','step','charge',NULL,NULL,0,0,3,1,'done',NULL,NULL,NULL,1798357295854,NULL);
INSERT INTO holdfast_saga_call VALUES(60765507584048,1798357295855,3,0,3,'2','sleep','wait',NULL,NULL,0,0,0,1,'done',NULL,NULL,1798443695855,1798357295855,NULL);
INSERT INTO holdfast_saga_call VALUES(90738641848006,1798357295781,1,0,0,'0','transaction','reserve',NULL,NULL,0,0,2,1,'done','{"at":{"$holdfast":"Date","value":"1970-01-01T00:00:00.000Z"},"cents":{"$holdfast":"bigint","value":"1152921504606846976"},"tags":{"$holdfast":"Set","value":["é"]},"bytes":{"$holdfast":"Uint8Array","value":"AP8="}}',NULL,NULL,1798357295803,NULL);
INSERT INTO holdfast_saga_call VALUES(90738641848006,1798357295808,2,0,2,'1','step','charge',NULL,NULL,0,0,3,1,'done',NULL,NULL,NULL,1798357295854,NULL);
INSERT INTO holdfast_saga_call VALUES(90738641848006,1798357295856,3,0,3,'2','message','cook',NULL,'NSsBwZpdteKzNkN8',0,0,0,0,NULL,'"asking"',NULL,NULL,NULL,NULL);
INSERT INTO holdfast_saga_call VALUES(104987988554041,1798357296247,1,0,0,'0','transaction','reserve',NULL,NULL,0,0,2,1,'done','{"at":{"$holdfast":"Date","value":"1970-01-01T00:00:00.000Z"},"cents":{"$holdfast":"bigint","value":"1152921504606846976"},"tags":{"$holdfast":"Set","value":["é"]},"bytes":{"$holdfast":"Uint8Array","value":"AP8="}}',NULL,NULL,1798357296250,NULL);
INSERT INTO holdfast_saga_call VALUES(104987988554041,1798357296251,2,0,2,'1','step','charge',NULL,NULL,0,0,0,0,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO holdfast_saga_call VALUES(130998798677492,1798357295781,1,0,0,'0','transaction','reserve',NULL,NULL,0,0,2,1,'done','{"at":{"$holdfast":"Date","value":"1970-01-01T00:00:00.000Z"},"cents":{"$holdfast":"bigint","value":"1152921504606846976"},"tags":{"$holdfast":"Set","value":["é"]},"bytes":{"$holdfast":"Uint8Array","value":"AP8="}}',NULL,NULL,1798357295782,NULL);
INSERT INTO holdfast_saga_call VALUES(130998798677492,1798357295808,2,0,2,'1','step','charge',NULL,NULL,0,0,3,1,'done',NULL,NULL,NULL,1798357295854,NULL);
INSERT INTO holdfast_saga_call VALUES(130998798677492,1798357295856,3,0,3,'2','transaction','ship',NULL,NULL,0,0,5,1,'done','1',NULL,NULL,1798357295884,NULL);
INSERT INTO holdfast_saga_call VALUES(139821015100747,1798357295856,3,0,0,'#compensate','compensate','',NULL,NULL,0,0,0,1,'done','{"kind":"failed","error":{"group":"ee5110bacb","headline":"out of stock","name":"Error","message":"out of stock"}}',NULL,NULL,1798357295856,NULL);
INSERT INTO holdfast_saga_call VALUES(139821015100747,1798357295781,1,0,0,'0','transaction','reserve',NULL,NULL,0,0,2,1,'done','{"at":{"$holdfast":"Date","value":"1970-01-01T00:00:00.000Z"},"cents":{"$holdfast":"bigint","value":"1152921504606846976"},"tags":{"$holdfast":"Set","value":["é"]},"bytes":{"$holdfast":"Uint8Array","value":"AP8="}}',NULL,NULL,1798357295807,NULL);
INSERT INTO holdfast_saga_call VALUES(139821015100747,1798357295808,2,0,2,'1','step','charge',NULL,NULL,0,0,3,1,'done',NULL,NULL,NULL,1798357295854,NULL);
INSERT INTO holdfast_saga_call VALUES(150890792743917,1798357295856,3,0,0,'#compensate','compensate','',NULL,NULL,0,0,0,1,'done','{"kind":"failed","error":{"group":"ee5110bacb","headline":"out of stock","name":"Error","message":"out of stock"}}',NULL,NULL,1798357295856,NULL);
INSERT INTO holdfast_saga_call VALUES(150890792743917,1798357295781,1,0,0,'0','transaction','reserve',NULL,NULL,1,1,2,1,'done','{"at":{"$holdfast":"Date","value":"1970-01-01T00:00:00.000Z"},"cents":{"$holdfast":"bigint","value":"1152921504606846976"},"tags":{"$holdfast":"Set","value":["é"]},"bytes":{"$holdfast":"Uint8Array","value":"AP8="}}','{"group":"ad87ef1434","headline":"the service fails","name":"Error","message":"the service fails"}',1798419326501,1798357295804,NULL);
INSERT INTO holdfast_saga_call VALUES(150890792743917,1798357295808,2,0,2,'1','step','charge',NULL,NULL,0,0,3,1,'done',NULL,NULL,NULL,1798357295854,NULL);
INSERT INTO holdfast_saga_call VALUES(172474346797150,1798357295781,1,0,0,'0','transaction','reserve',NULL,NULL,0,0,2,1,'done','{"at":{"$holdfast":"Date","value":"1970-01-01T00:00:00.000Z"},"cents":{"$holdfast":"bigint","value":"1152921504606846976"},"tags":{"$holdfast":"Set","value":["é"]},"bytes":{"$holdfast":"Uint8Array","value":"AP8="}}',NULL,NULL,1798357295785,NULL);
INSERT INTO holdfast_saga_call VALUES(172474346797150,1798357295808,2,0,2,'1','step','charge',NULL,NULL,0,0,3,1,'done',NULL,NULL,NULL,1798357295854,NULL);
INSERT INTO holdfast_saga_call VALUES(202809745779635,1798357295894,1,0,0,'0','sleep','wait',NULL,NULL,0,0,0,1,'done',NULL,NULL,1798443695894,1798357295894,NULL);
INSERT INTO holdfast_saga_call VALUES(221029711662081,1798357295781,1,0,0,'0','transaction','reserve',NULL,NULL,0,0,2,1,'done','{"at":{"$holdfast":"Date","value":"1970-01-01T00:00:00.000Z"},"cents":{"$holdfast":"bigint","value":"1152921504606846976"},"tags":{"$holdfast":"Set","value":["é"]},"bytes":{"$holdfast":"Uint8Array","value":"AP8="}}',NULL,NULL,1798357295805,NULL);
INSERT INTO holdfast_saga_call VALUES(221029711662081,1798357295808,2,0,2,'1','step','charge',NULL,NULL,0,0,3,1,'done',NULL,NULL,NULL,1798357295854,NULL);
INSERT INTO holdfast_saga_call VALUES(221029711662081,1798357295856,3,0,3,'2','message','cook',NULL,'Mv01wqzc6cDmFihD',0,0,0,0,NULL,'"cancelled"',NULL,NULL,NULL,NULL);
INSERT INTO holdfast_saga_call VALUES(230996865965983,1798357295781,1,0,0,'0','transaction','reserve',NULL,NULL,0,0,2,1,'done','{"at":{"$holdfast":"Date","value":"1970-01-01T00:00:00.000Z"},"cents":{"$holdfast":"bigint","value":"1152921504606846976"},"tags":{"$holdfast":"Set","value":["é"]},"bytes":{"$holdfast":"Uint8Array","value":"AP8="}}',NULL,NULL,1798357295806,NULL);
INSERT INTO holdfast_saga_call VALUES(230996865965983,1798357295808,2,0,2,'1','step','charge',NULL,NULL,1,1,0,0,'failed',NULL,'{"group":"ad87ef1434","headline":"the service fails","name":"Error","message":"the service fails"}',1798436279827,NULL,NULL);
INSERT INTO holdfast_saga_call VALUES(269628765728892,1798357295781,1,0,0,'0','transaction','reserve',NULL,NULL,0,0,2,1,'done','{"at":{"$holdfast":"Date","value":"1970-01-01T00:00:00.000Z"},"cents":{"$holdfast":"bigint","value":"1152921504606846976"},"tags":{"$holdfast":"Set","value":["é"]},"bytes":{"$holdfast":"Uint8Array","value":"AP8="}}',NULL,NULL,1798357295786,NULL);
INSERT INTO holdfast_saga_call VALUES(269628765728892,1798357295808,2,0,2,'1','step','charge',NULL,NULL,0,0,3,1,'done',NULL,NULL,NULL,1798357295854,NULL);
INSERT INTO holdfast_saga_call VALUES(269628765728892,1798357295856,3,0,3,'2','child','child',NULL,'K-iMpCQsduglOsYk',0,0,0,0,NULL,NULL,NULL,NULL,NULL,NULL);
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
INSERT INTO holdfast_saga_signal VALUES(1,'signalled',32491602569070,'checkout/15','approved','7963f370-9913-4b95-8251-4ae289b8e00a','null',1798357296291,NULL);
INSERT INTO holdfast_saga_signal VALUES(2,'cancelled',221029711662081,'checkout/15','/cancel','bb46fc59-2787-4c2e-bda5-cc3c59fc5126',NULL,1798357296291,NULL);
CREATE TABLE IF NOT EXISTS "holdfast_saga_schedule" (name text primary key, last_tick_ms integer not null, cron text not null, timezone text not null, saga_name text not null default '', runners text not null default '[]', run_id text, requested_at_ms integer) without rowid;
INSERT INTO holdfast_saga_schedule VALUES('report',1798357295572,'0 3 * * *','UTC','report','[{"cron":"0 3 * * *","timezone":"UTC","saga":"report","owner":"host:8621:22:7fd85985-26a9"}]',NULL,NULL);
CREATE TABLE IF NOT EXISTS "holdfast_saga_flow" (flow_key text primary key, window_at_ms integer not null, window_ms integer not null, used integer not null) without rowid;
CREATE TABLE IF NOT EXISTS "holdfast_replica_record" (
  collection text not null,
  record_key text not null,
  vector text not null,
  siblings text not null,
  dead integer not null,
  bucket integer not null,
  digest integer not null,
  changed_at_ms integer not null,
  retention_ms integer not null default 0,
  primary key (collection, record_key)
);
INSERT INTO holdfast_replica_record VALUES('cart','ada','[["berlin",1798357296278001]]','[["berlin",1798357296278001,{"at":"01a2b672a496-0000-berlin","value":"soup"}]]',0,18,334068851821,1798357296278,0);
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
INSERT INTO holdfast_history VALUES(461,29972621,0,0,0);
CREATE TABLE IF NOT EXISTS "holdfast_placement" (subject text primary key, value text not null) without rowid;
CREATE TABLE effect (what text, detail text);
INSERT INTO effect VALUES('request','');
INSERT INTO effect VALUES('completed reserve','');
INSERT INTO effect VALUES('sleeping reserve','');
INSERT INTO effect VALUES('waiting reserve','');
INSERT INTO effect VALUES('parent reserve','');
INSERT INTO effect VALUES('signalled reserve','');
INSERT INTO effect VALUES('asking reserve','');
INSERT INTO effect VALUES('compensating reserve','');
INSERT INTO effect VALUES('cancelled reserve','');
INSERT INTO effect VALUES('retrying reserve','');
INSERT INTO effect VALUES('stuck reserve','');
INSERT INTO effect VALUES('billing handled','');
INSERT INTO effect VALUES('completed ship','');
INSERT INTO effect VALUES('asking cook','["replies","asking~w5wr8jxza","cook"]');
INSERT INTO effect VALUES('cancelled cook','["replies","cancelled~26cjnbi77l","cook"]');
INSERT INTO effect VALUES('crashed reserve','');
INSERT INTO effect VALUES('given','{"key":"e3e7a027-a434-8291-839b-79fc3acd915e","context":"EtB9RYRIHuKtWhbV.W1siYmVybGluIiwxNzk4MzU3Mjk2Mjc4MDAxXV0","id":"7825488622542424286","token":"1798357296090000"}');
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
CREATE INDEX "holdfast_two_phase_open" on "holdfast_two_phase" (log, begun_at_ms, id) where finished_at_ms is null;
CREATE INDEX "holdfast_two_phase_finished" on "holdfast_two_phase" (log, decision, begun_at_ms, id) where finished_at_ms is not null;
CREATE INDEX "holdfast_two_phase_expiry" on "holdfast_two_phase" ((begun_at_ms + retention_ms)) where decision = 'abort' and finished_at_ms is not null;
CREATE INDEX "holdfast_lock_held" on "holdfast_lock" (name) where entries <> '[]';
CREATE INDEX "holdfast_saga_poll" on "holdfast_saga" (partition_name, poll_at_ms) where poll_at_ms is not null and urgency >= 0;
CREATE INDEX "holdfast_saga_flow_key" on "holdfast_saga" (name, held_at_ms, flow_key) where flow_key is not null and held_epoch is not null;
CREATE INDEX "holdfast_saga_urgency" on "holdfast_saga" (partition_name, urgency, poll_at_ms) where poll_at_ms is not null;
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
CREATE INDEX "holdfast_saga_flow_expiry" on "holdfast_saga_flow" ((window_at_ms + window_ms));
CREATE INDEX "holdfast_replica_record_bucket" on "holdfast_replica_record" (bucket, collection, record_key, digest);
CREATE INDEX "holdfast_replica_record_dead" on "holdfast_replica_record" ((changed_at_ms + retention_ms)) where dead = 1;
CREATE UNIQUE INDEX "holdfast_replica_member_self" on "holdfast_replica_member" (is_self) where is_self = 1;
CREATE INDEX "holdfast_replica_conflict_at" on "holdfast_replica_conflict" (at_ms, id);
CREATE INDEX "holdfast_replica_conflict_of" on "holdfast_replica_conflict" (collection, at_ms, id);
CREATE INDEX "holdfast_replica_conflict_key" on "holdfast_replica_conflict" (record_key, at_ms, id);
CREATE INDEX "holdfast_replica_conflict_expiry" on "holdfast_replica_conflict" ((at_ms + retention_ms));
CREATE INDEX "holdfast_replica_ack_at" on "holdfast_replica_ack" (at_ms);
CREATE INDEX "holdfast_audit_state" on "holdfast_audit" (state, at_ms, id);
COMMIT;
