# Runs MongoDB, Kafka, Redis and two pods of the sample application.
#   docker compose up --build
# The pods listen on localhost:3001 and localhost:3002. To start only the services:
#   docker compose up mongo kafka kafka-topics redis
# The console is at http://localhost:3001/api/jobs-console/. Sign in with the token sidelane-compose-admin, or set your own
# ADMIN_TOKENS=name:role:token.
# Every published port is on loopback.
name: sidelane

x-pod: &pod
  build: .
  depends_on:
    mongo: { condition: service_healthy }
    kafka-topics: { condition: service_completed_successfully }
    redis: { condition: service_healthy }
  restart: on-failure
  # A pod needs up to 29 s for a graceful shutdown. By default, Docker kills it after 10 s.
  stop_grace_period: 30s

x-pod-environment: &pod-environment
  MONGO_URI: mongodb://mongo:27017/sidelane?replicaSet=rs0
  KAFKA_BROKERS: kafka:19092
  QUEUE_REDIS_URL: redis://redis:6379
  ADMIN_TOKENS: ${ADMIN_TOKENS:-admin:admin:sidelane-compose-admin}
  PORT: '3000'
  # Docker cannot forward to a container's loopback interface. The published ports still bind to the host's loopback.
  HOST: 0.0.0.0

services:
  mongo:
    image: mongo:8.0
    command: [mongod, --replSet, rs0, --bind_ip_all]
    ports: ['127.0.0.1:27017:27017']
    healthcheck:
      # Initiates the replica set on the first run. Reports healthy once there is a primary that accepts writes.
      test:
        - CMD
        - mongosh
        - --quiet
        - --eval
        - |
          try { rs.status() } catch (error) {
            if (error.codeName !== 'NotYetInitialized') throw error;
            rs.initiate({ _id: 'rs0', members: [{ _id: 0, host: 'mongo:27017' }] });
          }
          quit(db.hello().isWritablePrimary ? 0 : 1)
      interval: 2s
      timeout: 10s
      retries: 30

  kafka:
    image: apache/kafka:4.1.0
    ports: ['127.0.0.1:9092:9092']
    environment:
      KAFKA_NODE_ID: '1'
      KAFKA_PROCESS_ROLES: broker,controller
      KAFKA_CONTROLLER_QUORUM_VOTERS: 1@kafka:9093
      # Containers connect to kafka:19092. Programs on the host connect to localhost:9092.
      KAFKA_LISTENERS: PODS://:19092,HOST://:9092,CONTROLLER://:9093
      KAFKA_ADVERTISED_LISTENERS: PODS://kafka:19092,HOST://localhost:9092
      KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: PODS:PLAINTEXT,HOST:PLAINTEXT,CONTROLLER:PLAINTEXT
      KAFKA_CONTROLLER_LISTENER_NAMES: CONTROLLER
      KAFKA_INTER_BROKER_LISTENER_NAME: PODS
      KAFKA_NUM_PARTITIONS: '4'
      KAFKA_AUTO_CREATE_TOPICS_ENABLE: 'false'
      KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR: '1'
      KAFKA_TRANSACTION_STATE_LOG_REPLICATION_FACTOR: '1'
      KAFKA_TRANSACTION_STATE_LOG_MIN_ISR: '1'
      KAFKA_GROUP_INITIAL_REBALANCE_DELAY_MS: '0'
    healthcheck:
      test: [CMD, /opt/kafka/bin/kafka-broker-api-versions.sh, --bootstrap-server, 'localhost:9092']
      interval: 5s
      timeout: 10s
      retries: 20

  # Creates the sample's two topics, because automatic topic creation is disabled, as in production.
  kafka-topics:
    image: apache/kafka:4.1.0
    depends_on:
      kafka: { condition: service_healthy }
    entrypoint: [/bin/sh, -ec]
    command:
      - |
        for topic in delivery-orders-retail delivery-orders-wholesale; do
          /opt/kafka/bin/kafka-topics.sh --bootstrap-server kafka:19092 --create --if-not-exists --topic "$$topic"
        done

  redis:
    image: redis:7
    command: [redis-server, --save, '', --appendonly, 'no', --maxmemory-policy, noeviction]
    ports: ['127.0.0.1:6379:6379']
    healthcheck:
      test: [CMD, redis-cli, ping]
      interval: 2s
      timeout: 5s
      retries: 15

  pod-1:
    <<: *pod
    environment: *pod-environment
    ports: ['127.0.0.1:3001:3000']

  pod-2:
    <<: *pod
    environment: *pod-environment
    ports: ['127.0.0.1:3002:3000']
