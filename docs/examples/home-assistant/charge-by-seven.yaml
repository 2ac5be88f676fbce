automation garage car:
  - alias: Charge the car by seven
    mode: queued
    triggers:
      - trigger: state
        entity_id: [binary_sensor.car_connected, sensor.car_battery]
      - trigger: time_pattern
        minutes: /5
    conditions:
      - condition: template
        value_template: >-
          {{ is_state('binary_sensor.car_connected', 'off')
             or is_state('binary_sensor.car_connected', 'on') and has_value('sensor.car_battery') }}
    actions:
      - action: mqtt.publish
        data:
          topic: garage/b/input/set
          payload: >-
            {% set battery, target, ready = 60, 80, today_at('07:00') %}
            {% set missing = [0, target - states('sensor.car_battery') | float(target)] | max %}
            {"energy": {{ battery * missing / 100 if is_state('binary_sensor.car_connected', 'on') else 0 }},
             "depart": {{ as_timestamp(ready if ready > now() else ready + timedelta(days=1)) }}}
