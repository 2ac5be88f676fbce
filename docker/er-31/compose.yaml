# Written by `vicinal compose` from the scenario er-31. Edit the scenario, not this file.
# This file contains no secrets. The service `setup` generates them for each run. Start the project with:
#
#     docker compose up

name: vicinal-er-31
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
      - agent-a00-secrets:/volumes/agent-a00-secrets
      - agent-a01-secrets:/volumes/agent-a01-secrets
      - agent-a02-secrets:/volumes/agent-a02-secrets
      - agent-a03-secrets:/volumes/agent-a03-secrets
      - agent-a04-secrets:/volumes/agent-a04-secrets
      - agent-a05-secrets:/volumes/agent-a05-secrets
      - agent-a06-secrets:/volumes/agent-a06-secrets
      - agent-a07-secrets:/volumes/agent-a07-secrets
      - agent-a08-secrets:/volumes/agent-a08-secrets
      - agent-a09-secrets:/volumes/agent-a09-secrets
      - agent-a10-secrets:/volumes/agent-a10-secrets
      - agent-a11-secrets:/volumes/agent-a11-secrets
      - agent-a12-secrets:/volumes/agent-a12-secrets
      - agent-a13-secrets:/volumes/agent-a13-secrets
      - agent-a14-secrets:/volumes/agent-a14-secrets
      - agent-a15-secrets:/volumes/agent-a15-secrets
      - agent-a16-secrets:/volumes/agent-a16-secrets
      - agent-a17-secrets:/volumes/agent-a17-secrets
      - agent-a18-secrets:/volumes/agent-a18-secrets
      - agent-a19-secrets:/volumes/agent-a19-secrets
      - agent-a20-secrets:/volumes/agent-a20-secrets
      - agent-a21-secrets:/volumes/agent-a21-secrets
      - agent-a22-secrets:/volumes/agent-a22-secrets
      - agent-a23-secrets:/volumes/agent-a23-secrets
      - agent-a24-secrets:/volumes/agent-a24-secrets
      - agent-a25-secrets:/volumes/agent-a25-secrets
      - agent-a26-secrets:/volumes/agent-a26-secrets
      - agent-a27-secrets:/volumes/agent-a27-secrets
      - agent-a28-secrets:/volumes/agent-a28-secrets
      - agent-a29-secrets:/volumes/agent-a29-secrets
      - agent-a30-secrets:/volumes/agent-a30-secrets
      - agent-a00-store:/volumes/agent-a00-store
      - agent-a01-store:/volumes/agent-a01-store
      - agent-a02-store:/volumes/agent-a02-store
      - agent-a03-store:/volumes/agent-a03-store
      - agent-a04-store:/volumes/agent-a04-store
      - agent-a05-store:/volumes/agent-a05-store
      - agent-a06-store:/volumes/agent-a06-store
      - agent-a07-store:/volumes/agent-a07-store
      - agent-a08-store:/volumes/agent-a08-store
      - agent-a09-store:/volumes/agent-a09-store
      - agent-a10-store:/volumes/agent-a10-store
      - agent-a11-store:/volumes/agent-a11-store
      - agent-a12-store:/volumes/agent-a12-store
      - agent-a13-store:/volumes/agent-a13-store
      - agent-a14-store:/volumes/agent-a14-store
      - agent-a15-store:/volumes/agent-a15-store
      - agent-a16-store:/volumes/agent-a16-store
      - agent-a17-store:/volumes/agent-a17-store
      - agent-a18-store:/volumes/agent-a18-store
      - agent-a19-store:/volumes/agent-a19-store
      - agent-a20-store:/volumes/agent-a20-store
      - agent-a21-store:/volumes/agent-a21-store
      - agent-a22-store:/volumes/agent-a22-store
      - agent-a23-store:/volumes/agent-a23-store
      - agent-a24-store:/volumes/agent-a24-store
      - agent-a25-store:/volumes/agent-a25-store
      - agent-a26-store:/volumes/agent-a26-store
      - agent-a27-store:/volumes/agent-a27-store
      - agent-a28-store:/volumes/agent-a28-store
      - agent-a29-store:/volumes/agent-a29-store
      - agent-a30-store:/volumes/agent-a30-store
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
  agent-a00:
    <<: *agent
    build:
      context: ../..
      dockerfile: docker/Dockerfile
      target: agent
      args:
        - VICINAL_PYTHON_IMAGE
    volumes:
      - agent-a00-secrets:/run/secrets:ro
      - state:/run/state:ro
      - type: volume
        source: agent-a00-store
        target: /var/lib/vicinal
  agent-a01:
    <<: *agent
    volumes:
      - agent-a01-secrets:/run/secrets:ro
      - state:/run/state:ro
      - type: volume
        source: agent-a01-store
        target: /var/lib/vicinal
  agent-a02:
    <<: *agent
    volumes:
      - agent-a02-secrets:/run/secrets:ro
      - state:/run/state:ro
      - type: volume
        source: agent-a02-store
        target: /var/lib/vicinal
  agent-a03:
    <<: *agent
    volumes:
      - agent-a03-secrets:/run/secrets:ro
      - state:/run/state:ro
      - type: volume
        source: agent-a03-store
        target: /var/lib/vicinal
  agent-a04:
    <<: *agent
    volumes:
      - agent-a04-secrets:/run/secrets:ro
      - state:/run/state:ro
      - type: volume
        source: agent-a04-store
        target: /var/lib/vicinal
  agent-a05:
    <<: *agent
    volumes:
      - agent-a05-secrets:/run/secrets:ro
      - state:/run/state:ro
      - type: volume
        source: agent-a05-store
        target: /var/lib/vicinal
  agent-a06:
    <<: *agent
    volumes:
      - agent-a06-secrets:/run/secrets:ro
      - state:/run/state:ro
      - type: volume
        source: agent-a06-store
        target: /var/lib/vicinal
  agent-a07:
    <<: *agent
    volumes:
      - agent-a07-secrets:/run/secrets:ro
      - state:/run/state:ro
      - type: volume
        source: agent-a07-store
        target: /var/lib/vicinal
  agent-a08:
    <<: *agent
    volumes:
      - agent-a08-secrets:/run/secrets:ro
      - state:/run/state:ro
      - type: volume
        source: agent-a08-store
        target: /var/lib/vicinal
  agent-a09:
    <<: *agent
    volumes:
      - agent-a09-secrets:/run/secrets:ro
      - state:/run/state:ro
      - type: volume
        source: agent-a09-store
        target: /var/lib/vicinal
  agent-a10:
    <<: *agent
    volumes:
      - agent-a10-secrets:/run/secrets:ro
      - state:/run/state:ro
      - type: volume
        source: agent-a10-store
        target: /var/lib/vicinal
  agent-a11:
    <<: *agent
    volumes:
      - agent-a11-secrets:/run/secrets:ro
      - state:/run/state:ro
      - type: volume
        source: agent-a11-store
        target: /var/lib/vicinal
  agent-a12:
    <<: *agent
    volumes:
      - agent-a12-secrets:/run/secrets:ro
      - state:/run/state:ro
      - type: volume
        source: agent-a12-store
        target: /var/lib/vicinal
  agent-a13:
    <<: *agent
    volumes:
      - agent-a13-secrets:/run/secrets:ro
      - state:/run/state:ro
      - type: volume
        source: agent-a13-store
        target: /var/lib/vicinal
  agent-a14:
    <<: *agent
    volumes:
      - agent-a14-secrets:/run/secrets:ro
      - state:/run/state:ro
      - type: volume
        source: agent-a14-store
        target: /var/lib/vicinal
  agent-a15:
    <<: *agent
    volumes:
      - agent-a15-secrets:/run/secrets:ro
      - state:/run/state:ro
      - type: volume
        source: agent-a15-store
        target: /var/lib/vicinal
  agent-a16:
    <<: *agent
    volumes:
      - agent-a16-secrets:/run/secrets:ro
      - state:/run/state:ro
      - type: volume
        source: agent-a16-store
        target: /var/lib/vicinal
  agent-a17:
    <<: *agent
    volumes:
      - agent-a17-secrets:/run/secrets:ro
      - state:/run/state:ro
      - type: volume
        source: agent-a17-store
        target: /var/lib/vicinal
  agent-a18:
    <<: *agent
    volumes:
      - agent-a18-secrets:/run/secrets:ro
      - state:/run/state:ro
      - type: volume
        source: agent-a18-store
        target: /var/lib/vicinal
  agent-a19:
    <<: *agent
    volumes:
      - agent-a19-secrets:/run/secrets:ro
      - state:/run/state:ro
      - type: volume
        source: agent-a19-store
        target: /var/lib/vicinal
  agent-a20:
    <<: *agent
    volumes:
      - agent-a20-secrets:/run/secrets:ro
      - state:/run/state:ro
      - type: volume
        source: agent-a20-store
        target: /var/lib/vicinal
  agent-a21:
    <<: *agent
    volumes:
      - agent-a21-secrets:/run/secrets:ro
      - state:/run/state:ro
      - type: volume
        source: agent-a21-store
        target: /var/lib/vicinal
  agent-a22:
    <<: *agent
    volumes:
      - agent-a22-secrets:/run/secrets:ro
      - state:/run/state:ro
      - type: volume
        source: agent-a22-store
        target: /var/lib/vicinal
  agent-a23:
    <<: *agent
    volumes:
      - agent-a23-secrets:/run/secrets:ro
      - state:/run/state:ro
      - type: volume
        source: agent-a23-store
        target: /var/lib/vicinal
  agent-a24:
    <<: *agent
    volumes:
      - agent-a24-secrets:/run/secrets:ro
      - state:/run/state:ro
      - type: volume
        source: agent-a24-store
        target: /var/lib/vicinal
  agent-a25:
    <<: *agent
    volumes:
      - agent-a25-secrets:/run/secrets:ro
      - state:/run/state:ro
      - type: volume
        source: agent-a25-store
        target: /var/lib/vicinal
  agent-a26:
    <<: *agent
    volumes:
      - agent-a26-secrets:/run/secrets:ro
      - state:/run/state:ro
      - type: volume
        source: agent-a26-store
        target: /var/lib/vicinal
  agent-a27:
    <<: *agent
    volumes:
      - agent-a27-secrets:/run/secrets:ro
      - state:/run/state:ro
      - type: volume
        source: agent-a27-store
        target: /var/lib/vicinal
  agent-a28:
    <<: *agent
    volumes:
      - agent-a28-secrets:/run/secrets:ro
      - state:/run/state:ro
      - type: volume
        source: agent-a28-store
        target: /var/lib/vicinal
  agent-a29:
    <<: *agent
    volumes:
      - agent-a29-secrets:/run/secrets:ro
      - state:/run/state:ro
      - type: volume
        source: agent-a29-store
        target: /var/lib/vicinal
  agent-a30:
    <<: *agent
    volumes:
      - agent-a30-secrets:/run/secrets:ro
      - state:/run/state:ro
      - type: volume
        source: agent-a30-store
        target: /var/lib/vicinal
networks:
  agents:
    internal: true
volumes:
  state: {}
  broker-secrets: {}
  recorder-secrets: {}
  agent-a00-secrets: {}
  agent-a01-secrets: {}
  agent-a02-secrets: {}
  agent-a03-secrets: {}
  agent-a04-secrets: {}
  agent-a05-secrets: {}
  agent-a06-secrets: {}
  agent-a07-secrets: {}
  agent-a08-secrets: {}
  agent-a09-secrets: {}
  agent-a10-secrets: {}
  agent-a11-secrets: {}
  agent-a12-secrets: {}
  agent-a13-secrets: {}
  agent-a14-secrets: {}
  agent-a15-secrets: {}
  agent-a16-secrets: {}
  agent-a17-secrets: {}
  agent-a18-secrets: {}
  agent-a19-secrets: {}
  agent-a20-secrets: {}
  agent-a21-secrets: {}
  agent-a22-secrets: {}
  agent-a23-secrets: {}
  agent-a24-secrets: {}
  agent-a25-secrets: {}
  agent-a26-secrets: {}
  agent-a27-secrets: {}
  agent-a28-secrets: {}
  agent-a29-secrets: {}
  agent-a30-secrets: {}
  agent-a00-store: {}
  agent-a01-store: {}
  agent-a02-store: {}
  agent-a03-store: {}
  agent-a04-store: {}
  agent-a05-store: {}
  agent-a06-store: {}
  agent-a07-store: {}
  agent-a08-store: {}
  agent-a09-store: {}
  agent-a10-store: {}
  agent-a11-store: {}
  agent-a12-store: {}
  agent-a13-store: {}
  agent-a14-store: {}
  agent-a15-store: {}
  agent-a16-store: {}
  agent-a17-store: {}
  agent-a18-store: {}
  agent-a19-store: {}
  agent-a20-store: {}
  agent-a21-store: {}
  agent-a22-store: {}
  agent-a23-store: {}
  agent-a24-store: {}
  agent-a25-store: {}
  agent-a26-store: {}
  agent-a27-store: {}
  agent-a28-store: {}
  agent-a29-store: {}
  agent-a30-store: {}
