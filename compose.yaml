# Optional servers for tests and benchmarks. Run `docker compose up`, then set the variables that
# `npm run services -- --docker` prints. Without Docker, `npm run services` starts locally installed servers.
# PostgreSQL has the same version as in CI. The other images are newer than the Debian packages that CI uses.
# Kafka is only for the benchmarks and the demo, because the Kafka tests start their own clusters.
services:
  postgres:
    image: postgres:18
    command: postgres -c max_prepared_transactions=64 -c max_connections=200 -c max_locks_per_transaction=256 -c wal_level=logical
    environment: { POSTGRES_HOST_AUTH_METHOD: trust }
    ports: ['127.0.0.1:5432:5432']
  redis:
    image: redis:7
    command: redis-server --appendonly yes --appendfsync always
    ports: ['127.0.0.1:6379:6379']
  etcd:
    image: quay.io/coreos/etcd:v3.5.17
    command: >-
      etcd --listen-client-urls http://0.0.0.0:2379 --advertise-client-urls http://127.0.0.1:2379
    ports: ['127.0.0.1:2379:2379']
  zookeeper:
    image: zookeeper:3.9
    environment: { ZOO_TICK_TIME: 500, ZOO_MAX_CLIENT_CNXNS: 0 }
    ports: ['127.0.0.1:2181:2181']
  nats:
    image: nats:2
    command: -js
    ports: ['127.0.0.1:4222:4222']
  rabbitmq:
    image: rabbitmq:4
    ports: ['127.0.0.1:5672:5672']
  kafka:
    image: apache/kafka:4.1.0
    ports: ['127.0.0.1:9092:9092']
