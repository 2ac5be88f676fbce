# A standing network of four owners that runs until it is taken down; see docker/README.md.
# This file contains no secrets. The service `setup` generates them. Start the project with:
#
#     docker compose up
#
# The service `page` prints its address. Set VICINAL_PAGE_PORT if port 8230 is taken.
#
# After editing inputs/, run `down` and `up`. After editing
# garage.toml, use `down --volumes`, so that the network is created again. A new member also needs a service
# and two volumes in this file. Take this project down before you start the one with cars.yaml.

name: vicinal-garage
x-process: &process
  user: 10001:10001
  read_only: true
  init: true
  cap_drop: [ALL]
  security_opt: ['no-new-privileges:true']
  tmpfs: ['/tmp:mode=1777,size=16m']
  networks: [agents]
  restart: on-failure
  deploy:
    resources:
      limits: {cpus: '1.0', memory: 256M, pids: 64}
  logging:
    driver: json-file
    options: {max-size: 10m, max-file: '3'}
x-build: &build
  context: ../..
  dockerfile: docker/Dockerfile
  args: [VICINAL_PYTHON_IMAGE]
x-agent: &agent
  <<: *process
  image: vicinal-agent:0.25.0
  pull_policy: never
  working_dir: /run/secrets
  command: vicinal agent network.toml --credentials agent.login --input input.toml --state /var/lib/vicinal --quiet
  healthcheck:
    test: [CMD, test, -s, /var/lib/vicinal/ledger.sqlite-wal]
    interval: 2s
    start_period: 120s
  depends_on:
    broker: {condition: service_healthy}

services:
  setup:
    <<: *process
    image: vicinal-recorder:0.25.0
    pull_policy: never
    build: {<<: *build, target: recorder}
    command: sh /project/setup.sh
    # It sets the owners of files, and needs no network.
    user: '0:0'
    cap_add: [CHOWN, DAC_OVERRIDE, FOWNER]
    networks: []
    network_mode: none
    restart: 'no'
    volumes:
      - .:/project:ro
      - operator:/garage
      - anna-files:/volumes/anna/files
      - anna-state:/volumes/anna/state
      - ben-files:/volumes/ben/files
      - ben-state:/volumes/ben/state
      - cafe-files:/volumes/cafe/files
      - cafe-state:/volumes/cafe/state
      - dana-files:/volumes/dana/files
      - dana-state:/volumes/dana/state
  broker:
    <<: *process
    image: ${VICINAL_BROKER_IMAGE:-eclipse-mosquitto:2.0.22@sha256:212f89e1eaeb2c322d6441b64396e3346026674db8fa9c27beac293405c32b3c}
    attach: false
    working_dir: /garage
    entrypoint: [mosquitto, -c, /garage/broker/mosquitto.conf]
    tmpfs: ['/mosquitto/data:size=1m', '/mosquitto/log:size=1m']
    # The broker is up if it refuses a client without a login.
    healthcheck:
      test: [CMD-SHELL, 'mosquitto_sub -h localhost -p 8883 --cafile ca.pem -t health -W 3 2>/dev/null; test $$? -eq 5']
      interval: 5s
      start_period: 60s
    volumes: ['operator:/garage']
    depends_on:
      setup: {condition: service_completed_successfully}
  anna:
    <<: *agent
    build: {<<: *build, target: agent}
    volumes: ['anna-files:/run/secrets:ro', 'anna-state:/var/lib/vicinal']
  ben:
    <<: *agent
    volumes: ['ben-files:/run/secrets:ro', 'ben-state:/var/lib/vicinal']
  cafe:
    <<: *agent
    volumes: ['cafe-files:/run/secrets:ro', 'cafe-state:/var/lib/vicinal']
  dana:
    <<: *agent
    volumes: ['dana-files:/run/secrets:ro', 'dana-state:/var/lib/vicinal']
  # For the demo, one page shows every owner's ledger. It cannot reach the broker.
  page:
    <<: *process
    image: vicinal-recorder:0.25.0
    pull_policy: never
    working_dir: /ledgers
    command: vicinal page /ledgers --bind 0.0.0.0
    environment: {VICINAL_PAGE_PORT: '${VICINAL_PAGE_PORT:-8230}'}  # for the address in its log
    networks: [page]
    ports: ['127.0.0.1:${VICINAL_PAGE_PORT:-8230}:8230']
    # SQLite needs to write the index of a ledger's log, even for reading.
    volumes:
      - anna-state:/ledgers/anna
      - ben-state:/ledgers/ben
      - cafe-state:/ledgers/cafe
      - dana-state:/ledgers/dana
    depends_on:
      anna: {condition: service_healthy}

networks:
  agents: {internal: true}
  page: {}
volumes:
  operator: {}
  anna-files: {}
  anna-state: {}
  ben-files: {}
  ben-state: {}
  cafe-files: {}
  cafe-state: {}
  dana-files: {}
  dana-state: {}
