# A fleet of sensors that share a live average through vicinal.connect; see docs/guides/connect.md.
# There is no runner, no recorder and no list of members, so add, stop and start containers at will:
#
#     docker compose up
#     docker compose up --detach --scale sensor=10    # in another terminal; the mean includes the new ones
#     docker compose up --detach --scale sensor=2     # after 10 s, these two find their own mean
#     docker compose restart broker
#     docker compose exec broker vicinal watch nodes.url --network plant --ca ca.pem
#
# This file contains no secrets. The broker makes a password and certificates at its first start.

name: vicinal-services
x-process: &process
  pull_policy: never
  user: 10001:10001
  read_only: true
  init: true
  cap_drop: [ALL]
  security_opt: ['no-new-privileges:true']
  tmpfs: ['/tmp:mode=1777,size=16m']
  networks: [plant]
  restart: on-failure
  logging:
    driver: json-file
    options: {max-size: 10m, max-file: '3'}
x-build: &build
  context: ../..
  dockerfile: docker/Dockerfile
  args: [VICINAL_PYTHON_IMAGE]

services:
  broker:
    <<: *process
    # This is the image with all of vicinal's dependencies, among them the embedded broker.
    image: vicinal-recorder:0.25.0
    build: {<<: *build, target: recorder}
    working_dir: /var/lib/vicinal
    command: vicinal broker --listen 0.0.0.0 --host broker --logins .
    volumes: ['logins:/var/lib/vicinal']
  sensor:
    <<: *process
    image: vicinal-agent:0.25.0
    build: {<<: *build, target: agent}
    scale: 3
    entrypoint: [python, /sensor.py]
    volumes: ['./sensor.py:/sensor.py:ro', 'logins:/var/lib/vicinal:ro']
    depends_on: [broker]

networks:
  plant: {internal: true}
volumes:
  logins: {}
