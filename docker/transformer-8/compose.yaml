# Written by `vicinal compose` from the scenario transformer-8. Edit the scenario, not this file.
# This file contains no secrets. The service `setup` generates them for each run. Start the project with:
#
#     docker compose up

name: vicinal-transformer-8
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
        memory: 130M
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
          memory: 1024M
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
      - agent-bakery-secrets:/volumes/agent-bakery-secrets
      - agent-cafe-secrets:/volumes/agent-cafe-secrets
      - agent-car-charger-secrets:/volumes/agent-car-charger-secrets
      - agent-cottage-secrets:/volumes/agent-cottage-secrets
      - agent-family-secrets:/volumes/agent-family-secrets
      - agent-flat-secrets:/volumes/agent-flat-secrets
      - agent-laundry-secrets:/volumes/agent-laundry-secrets
      - agent-workshop-secrets:/volumes/agent-workshop-secrets
      - agent-bakery-store:/volumes/agent-bakery-store
      - agent-cafe-store:/volumes/agent-cafe-store
      - agent-car-charger-store:/volumes/agent-car-charger-store
      - agent-cottage-store:/volumes/agent-cottage-store
      - agent-family-store:/volumes/agent-family-store
      - agent-flat-store:/volumes/agent-flat-store
      - agent-laundry-store:/volumes/agent-laundry-store
      - agent-workshop-store:/volumes/agent-workshop-store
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
          memory: 256M
          pids: 32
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
          memory: 1024M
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
  agent-bakery:
    <<: *agent
    build:
      context: ../..
      dockerfile: docker/Dockerfile
      target: agent
      args:
        - VICINAL_PYTHON_IMAGE
    volumes:
      - agent-bakery-secrets:/run/secrets:ro
      - state:/run/state:ro
      - type: volume
        source: agent-bakery-store
        target: /var/lib/vicinal
  agent-cafe:
    <<: *agent
    volumes:
      - agent-cafe-secrets:/run/secrets:ro
      - state:/run/state:ro
      - type: volume
        source: agent-cafe-store
        target: /var/lib/vicinal
  agent-car-charger:
    <<: *agent
    volumes:
      - agent-car-charger-secrets:/run/secrets:ro
      - state:/run/state:ro
      - type: volume
        source: agent-car-charger-store
        target: /var/lib/vicinal
  agent-cottage:
    <<: *agent
    volumes:
      - agent-cottage-secrets:/run/secrets:ro
      - state:/run/state:ro
      - type: volume
        source: agent-cottage-store
        target: /var/lib/vicinal
  agent-family:
    <<: *agent
    volumes:
      - agent-family-secrets:/run/secrets:ro
      - state:/run/state:ro
      - type: volume
        source: agent-family-store
        target: /var/lib/vicinal
  agent-flat:
    <<: *agent
    volumes:
      - agent-flat-secrets:/run/secrets:ro
      - state:/run/state:ro
      - type: volume
        source: agent-flat-store
        target: /var/lib/vicinal
  agent-laundry:
    <<: *agent
    volumes:
      - agent-laundry-secrets:/run/secrets:ro
      - state:/run/state:ro
      - type: volume
        source: agent-laundry-store
        target: /var/lib/vicinal
  agent-workshop:
    <<: *agent
    volumes:
      - agent-workshop-secrets:/run/secrets:ro
      - state:/run/state:ro
      - type: volume
        source: agent-workshop-store
        target: /var/lib/vicinal
networks:
  agents:
    internal: true
volumes:
  state: {}
  broker-secrets: {}
  recorder-secrets: {}
  agent-bakery-secrets: {}
  agent-cafe-secrets: {}
  agent-car-charger-secrets: {}
  agent-cottage-secrets: {}
  agent-family-secrets: {}
  agent-flat-secrets: {}
  agent-laundry-secrets: {}
  agent-workshop-secrets: {}
  agent-bakery-store: {}
  agent-cafe-store: {}
  agent-car-charger-store: {}
  agent-cottage-store: {}
  agent-family-store: {}
  agent-flat-store: {}
  agent-laundry-store: {}
  agent-workshop-store: {}
