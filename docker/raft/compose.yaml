# Written by `vicinal compose` from the scenario raft. Edit the scenario, not this file.
# This file contains no secrets. The service `setup` generates them for each run. Start the project with:
#
#     docker compose up

name: vicinal-raft
x-process: &process
  user: 10001:10001
  labels:
    vicinal.run: ${VICINAL_RUN:-run}
  read_only: true
  init: true
  cap_drop:
    - ALL
  security_opt:
    - no-new-privileges:true
  networks:
    - agents
  restart: 'no'
  stop_grace_period: 10s
  logging:
    driver: json-file
    options:
      max-size: 10m
      max-file: '3'
x-agent: &agent
  <<: *process
  image: vicinal-agent:0.25.0
  pull_policy: never
  attach: true
  ulimits:
    nofile: 4096
  command:
    - python
    - -P
    - -m
    - vicinal.node
    - --part
    - /run/secrets/part.json
    - --stay
    - --quiet
    - --alive
    - /tmp/alive
    - --cuts
    - /tmp/cuts
    - --lives
    - /var/lib/vicinal/${VICINAL_RUN:-run}.lives
  working_dir: /run/secrets
  environment:
    PYTHONHASHSEED: '1'
  restart: on-failure:20
  tmpfs:
    - /tmp:mode=1777,size=1m
  healthcheck:
    test:
      - CMD-SHELL
      - test -n "$$(find /tmp/alive -mmin -0.25)"
    interval: 15s
    timeout: 5s
    retries: 6
    start_period: 60s
  depends_on:
    broker:
      condition: service_healthy
    recorder:
      condition: service_healthy
  deploy:
    resources:
      limits:
        cpus: '0.5'
        memory: 514M
        pids: 32
  entrypoint:
    - sh
    - /run/state/supervise.sh
services:
  setup:
    image: vicinal-recorder:0.25.0
    pull_policy: never
    read_only: true
    init: true
    cap_drop:
      - ALL
    security_opt:
      - no-new-privileges:true
    tmpfs:
      - /tmp:mode=1777,size=16m
    deploy:
      resources:
        limits:
          cpus: '1.0'
          memory: 1792M
          pids: 128
    command:
      - python
      - -P
      - -m
      - vicinal._deploy.compose.entrypoints
      - setup
    user: 0:0
    cap_add:
      - CHOWN
      - DAC_OVERRIDE
      - FOWNER
    network_mode: none
    volumes:
      - .:/project:ro
      - ./runs:/runs
      - state:/volumes/state
      - broker-secrets:/volumes/broker-secrets
      - recorder-secrets:/volumes/recorder-secrets
      - page-secrets:/volumes/page-secrets
      - agent-client-secrets:/volumes/agent-client-secrets
      - agent-s1-secrets:/volumes/agent-s1-secrets
      - agent-s2-secrets:/volumes/agent-s2-secrets
      - agent-s3-secrets:/volumes/agent-s3-secrets
      - agent-s4-secrets:/volumes/agent-s4-secrets
      - agent-s5-secrets:/volumes/agent-s5-secrets
      - agent-client-store:/volumes/agent-client-store
      - agent-s1-store:/volumes/agent-s1-store
      - agent-s2-store:/volumes/agent-s2-store
      - agent-s3-store:/volumes/agent-s3-store
      - agent-s4-store:/volumes/agent-s4-store
      - agent-s5-store:/volumes/agent-s5-store
    environment:
      VICINAL_PAGE_PORT: ${VICINAL_PAGE_PORT:-8230}
  broker:
    <<: *process
    image: ${VICINAL_BROKER_IMAGE:-eclipse-mosquitto:2.0.22@sha256:212f89e1eaeb2c322d6441b64396e3346026674db8fa9c27beac293405c32b3c}
    attach: false
    ulimits:
      nofile: 4096
    restart: on-failure:20
    tmpfs:
      - /mosquitto/data:size=1m
      - /mosquitto/log:size=1m
    healthcheck:
      test:
        - CMD-SHELL
        - mosquitto_sub -h localhost -p 8883 --cafile /run/secrets/ca.pem -t health -W 3 >/dev/null 2>&1; test $$?
          -eq 5
      interval: 5s
      timeout: 5s
      retries: 6
      start_period: 60s
    deploy:
      resources:
        limits:
          cpus: '1.0'
          memory: 1024M
          pids: 32
    networks:
      - agents
      - observers
    volumes:
      - broker-secrets:/run/secrets:ro
      - state:/run/state:ro
    entrypoint:
      - sh
      - /run/state/supervise.sh
    command:
      - mosquitto
      - -c
      - /run/secrets/mosquitto.conf
    depends_on:
      setup:
        condition: service_completed_successfully
  recorder:
    <<: *process
    image: vicinal-recorder:0.25.0
    pull_policy: never
    command:
      - vicinal
      - record
      - /run/secrets/scenario.json
      - --access
      - /run/secrets/recorder.json
      - --runs
      - /runs
      - --called
      - ${VICINAL_RUNS:-./runs}
      - --ready
      - /tmp/ready
    working_dir: /
    volumes:
      - recorder-secrets:/run/secrets:ro
      - state:/run/state
      - ./runs:/runs
    tmpfs:
      - /tmp:mode=1777,size=16m
    environment:
      MPLCONFIGDIR: /tmp
      PYTHONHASHSEED: '1'
    healthcheck:
      test:
        - CMD
        - test
        - -f
        - /tmp/ready
      interval: 2s
      timeout: 5s
      retries: 6
      start_period: 60s
    depends_on:
      broker:
        condition: service_healthy
    deploy:
      resources:
        limits:
          cpus: '1.0'
          memory: 1792M
          pids: 128
    build:
      context: ../..
      dockerfile: docker/Dockerfile
      target: recorder
      args:
        - VICINAL_PYTHON_IMAGE
    user: 0:0
    cap_add:
      - SETUID
      - SETGID
      - KILL
    entrypoint:
      - python
      - -P
      - -m
      - vicinal._deploy.compose.entrypoints
      - record
  page:
    <<: *process
    image: vicinal-recorder:0.25.0
    pull_policy: never
    attach: false
    command:
      - vicinal
      - page
      - /runs
      - --bind
      - 0.0.0.0
      - --port
      - '8230'
    volumes:
      - page-secrets:/run/secrets:ro
      - state:/run/state:ro
      - ./runs:/runs:ro
    networks:
      - observers
      - outside
    ports:
      - 127.0.0.1:${VICINAL_PAGE_PORT:-8230}:8230
    environment:
      VICINAL_PAGE_PORT: ${VICINAL_PAGE_PORT:-8230}
    healthcheck:
      test:
        - CMD
        - python
        - -c
        - import http.client; page = http.client.HTTPConnection('127.0.0.1', 8230, timeout=4); page.request('GET',
          '/'); page.getresponse()
      interval: 5s
      timeout: 5s
      retries: 6
      start_period: 60s
    depends_on:
      recorder:
        condition: service_healthy
    deploy:
      resources:
        limits:
          cpus: '0.5'
          memory: 512M
          pids: 64
    user: 0:0
    cap_add:
      - SETUID
      - SETGID
      - KILL
    working_dir: /
    entrypoint:
      - python
      - -P
      - -m
      - vicinal._deploy.compose.entrypoints
      - page
  agent-client:
    <<: *agent
    build:
      context: ../..
      dockerfile: docker/Dockerfile
      target: agent
      args:
        - VICINAL_PYTHON_IMAGE
    volumes:
      - agent-client-secrets:/run/secrets:ro
      - state:/run/state:ro
      - type: volume
        source: agent-client-store
        target: /var/lib/vicinal
  agent-s1:
    <<: *agent
    volumes:
      - agent-s1-secrets:/run/secrets:ro
      - state:/run/state:ro
      - type: volume
        source: agent-s1-store
        target: /var/lib/vicinal
  agent-s2:
    <<: *agent
    volumes:
      - agent-s2-secrets:/run/secrets:ro
      - state:/run/state:ro
      - type: volume
        source: agent-s2-store
        target: /var/lib/vicinal
  agent-s3:
    <<: *agent
    volumes:
      - agent-s3-secrets:/run/secrets:ro
      - state:/run/state:ro
      - type: volume
        source: agent-s3-store
        target: /var/lib/vicinal
  agent-s4:
    <<: *agent
    volumes:
      - agent-s4-secrets:/run/secrets:ro
      - state:/run/state:ro
      - type: volume
        source: agent-s4-store
        target: /var/lib/vicinal
  agent-s5:
    <<: *agent
    volumes:
      - agent-s5-secrets:/run/secrets:ro
      - state:/run/state:ro
      - type: volume
        source: agent-s5-store
        target: /var/lib/vicinal
networks:
  agents:
    internal: true
  observers:
    internal: true
  outside: {}
volumes:
  state: {}
  broker-secrets: {}
  recorder-secrets: {}
  page-secrets: {}
  agent-client-secrets: {}
  agent-s1-secrets: {}
  agent-s2-secrets: {}
  agent-s3-secrets: {}
  agent-s4-secrets: {}
  agent-s5-secrets: {}
  agent-client-store: {}
  agent-s1-store: {}
  agent-s2-store: {}
  agent-s3-store: {}
  agent-s4-store: {}
  agent-s5-store: {}
