automation garage bid:
  - alias: Bid while the car is connected
    mode: queued
    triggers:
      - trigger: state
        entity_id: binary_sensor.car_connected
    actions:
      - action: mqtt.publish
        data:
          topic: garage/b/input/set
          retain: true
          payload: >-
            {"sigma": {{ 11 if is_state('binary_sensor.car_connected', 'on') else 0 }}}
