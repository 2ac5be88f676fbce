# Written by `vicinal compose` from the scenario hosts-1000. Edit the scenario, not this file.
# This file contains no secrets. The same command generates ./secrets and .env. Start the project with:
# 
#     sh play.sh

name: vicinal-hosts-1000
x-process: &process
  user: ${VICINAL_USER:?run vicinal compose first, which makes .env and secrets}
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
  image: vicinal-agent:0.2.0
  pull_policy: never
  attach: false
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
        cpus: '1.0'
        memory: 1128M
        pids: 32
services:
  broker:
    <<: *process
    image: ${VICINAL_BROKER_IMAGE:-eclipse-mosquitto:2.0.22@sha256:212f89e1eaeb2c322d6441b64396e3346026674db8fa9c27beac293405c32b3c}
    attach: false
    ulimits:
      nofile: 4096
    configs:
      - source: mosquitto
        target: /mosquitto/config/mosquitto.conf
    secrets:
      - ca.pem
      - broker.pem
      - broker-key.pem
      - broker-acl
      - broker-passwords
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
  recorder:
    <<: *process
    image: vicinal-recorder:0.2.0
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
    secrets:
      - ca.pem
      - scenario.json
      - recorder.json
    volumes:
      - type: bind
        source: ./runs
        target: /runs
        bind:
          create_host_path: false
    tmpfs:
      - /tmp:mode=1777,size=16m
    environment:
      MPLCONFIGDIR: /tmp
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
  host-0:
    <<: *agent
    build:
      context: ../..
      dockerfile: docker/Dockerfile
      target: agent
    secrets:
      - source: host-0.json
        target: part.json
      - ca.pem
  host-1:
    <<: *agent
    secrets:
      - source: host-1.json
        target: part.json
      - ca.pem
networks:
  agents:
    internal: true
configs:
  mosquitto:
    file: ./mosquitto.conf
secrets:
  ca.pem:
    file: ./secrets/ca.pem
  broker.pem:
    file: ./secrets/broker.pem
  broker-key.pem:
    file: ./secrets/broker-key.pem
  broker-acl:
    file: ./secrets/broker-acl
  broker-passwords:
    file: ./secrets/broker-passwords
  scenario.json:
    file: ./secrets/scenario.json
  recorder.json:
    file: ./secrets/recorder.json
  host-0.json:
    file: ./secrets/host-0.json
  host-1.json:
    file: ./secrets/host-1.json
