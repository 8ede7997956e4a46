# Optional servers for tests and benchmarks. Run `docker compose up`, then set the variables that
# `npm run services -- --docker` prints. Without Docker, `npm run services` starts locally installed servers.
# Each image has the newest version that the tests run on. docs/reference/versioning.md lists them all.
# Kafka is only for the benchmarks and the demo, because the Kafka tests start their own clusters.
services:
  postgres:
    image: postgres:18
    command: postgres -c max_prepared_transactions=64 -c max_connections=200 -c max_locks_per_transaction=256 -c wal_level=logical
    environment: { POSTGRES_HOST_AUTH_METHOD: trust }
    ports: ['127.0.0.1:5432:5432']
  redis:
    image: redis:8.8.0
    command: redis-server --appendonly yes --appendfsync always
    ports: ['127.0.0.1:6379:6379']
  etcd:
    image: quay.io/coreos/etcd:v3.4.23
    command: >-
      etcd --listen-client-urls http://0.0.0.0:2379 --advertise-client-urls http://127.0.0.1:2379
    ports: ['127.0.0.1:2379:2379']
  zookeeper:
    image: zookeeper:3.8.0
    environment: { ZOO_TICK_TIME: 500, ZOO_MAX_CLIENT_CNXNS: 0 }
    ports: ['127.0.0.1:2181:2181']
  nats:
    image: nats:2.14.10
    command: -js
    ports: ['127.0.0.1:4222:4222']
  rabbitmq:
    image: rabbitmq:4.2.5
    ports: ['127.0.0.1:5672:5672']
  kafka:
    image: apache/kafka:4.4.0
    ports: ['127.0.0.1:9092:9092']
  # `docker compose --profile citus up`, then HOLDFAST_TEST_CITUS_URL=postgres://postgres@127.0.0.1:9700/postgres.
  # The nodes share one network, so that they and the application know each worker by the same address.
  citus:
    <<: &citus
      image: citusdata/citus:13.2
      profiles: [citus]
      command: postgres -c wal_level=logical
      healthcheck: { test: pg_isready -h 127.0.0.1, interval: 1s, retries: 60 }
    environment: { POSTGRES_HOST_AUTH_METHOD: trust, PGPORT: 9700 }
    ports: ['127.0.0.1:9700-9702:9700-9702']
  citus-1:
    <<: *citus
    environment: { POSTGRES_HOST_AUTH_METHOD: trust, PGPORT: 9701 }
    network_mode: service:citus
  citus-2:
    <<: *citus
    environment: { POSTGRES_HOST_AUTH_METHOD: trust, PGPORT: 9702 }
    network_mode: service:citus
  citus-setup:
    <<: *citus
    network_mode: service:citus
    depends_on:
      citus: { condition: service_healthy }
      citus-1: { condition: service_healthy }
      citus-2: { condition: service_healthy }
    command: >-
      psql postgres://postgres@127.0.0.1:9700 -c "select citus_set_coordinator_host('127.0.0.1', 9700)"
      -c "select citus_add_node('127.0.0.1', 9701)" -c "select citus_add_node('127.0.0.1', 9702)"
