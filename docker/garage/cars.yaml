# The garage with cars whose chargers pause below 6 A; see docker/README.md. Start it with:
#
#     docker compose -f compose.yaml -f cars.yaml up

name: vicinal-cars
services:
  setup:
    environment: {GARAGE_FOLDER: /project/cars}
