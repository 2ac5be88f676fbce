mqtt:
  - sensor:
      name: Garage decision
      state_topic: garage/b/decision
      value_template: "{{ value_json.status }}"
      json_attributes_topic: garage/b/decision
      availability_topic: garage/b/availability

template:
  # Keep the newest schedule, also while the agent or the broker is down.
  - triggers:
      - trigger: mqtt
        topic: garage/b/schedule
    conditions:
      - condition: template
        value_template: >-
          {{ trigger.payload_json.revision > (state_attr('sensor.garage_schedule', 'revision') or 0) }}
    sensor:
      - name: Garage schedule
        unique_id: garage_schedule
        state: "{{ trigger.payload_json.id }}"
        attributes:
          revision: "{{ trigger.payload_json.revision }}"
          steps: "{{ trigger.payload_json.steps }}"
  # The present limit in whole amperes, within the charger's range. Below its minimum, 0 means "pause".
  - triggers:
      - trigger: time_pattern
        seconds: "*"
      - trigger: state
        entity_id: sensor.garage_schedule
    sensor:
      - name: Garage limit
        unique_id: garage_limit
        unit_of_measurement: A
        state: >-
          {% set phases, volts = 3, 230 %}
          {% set steps = state_attr('sensor.garage_schedule', 'steps') or [[0, 0]] %}
          {% set begun = steps | selectattr('0', 'le', as_timestamp(now())) | list %}
          {% set amperes = ((begun or steps[:1])[-1][1] * 1000 / (phases * volts)) | round(6) | int %}
          {% set lowest = [6, state_attr('number.charger_limit', 'min') or 0] | max %}
          {% set highest = state_attr('number.charger_limit', 'max') or 6 %}
          {{ [amperes, highest | int] | min if amperes >= lowest else 0 }}
        attributes:
          schedule: "{{ states('sensor.garage_schedule') }}"

automation garage:
  # Runs again whenever the charger's settings change, so a change at the charger is undone.
  - alias: Apply the garage limit
    mode: restart
    triggers:
      - trigger: state
        entity_id: [sensor.garage_limit, number.charger_limit, switch.charger_enabled]
        to:
      - trigger: time_pattern
        seconds: /10
    actions:
      - variables:
          limit: "{{ states('sensor.garage_limit') | int(0) }}"
      - if: "{{ limit > 0 and states('number.charger_limit') | float(0) != limit }}"
        then:
          - action: number.set_value
            continue_on_error: true
            target:
              entity_id: number.charger_limit
            data:
              value: "{{ limit }}"
          - wait_template: "{{ states('number.charger_limit') | float(999) <= limit }}"
            timeout: 5
      # Pause below the minimum, and also if the charger did not take the lower current.
      - variables:
          wanted: "{{ 'on' if limit > 0 and states('number.charger_limit') | float(999) <= limit else 'off' }}"
      - if: "{{ not is_state('switch.charger_enabled', wanted) }}"
        then:
          - action: "switch.turn_{{ wanted }}"
            target:
              entity_id: switch.charger_enabled
  - alias: Acknowledge the garage schedule
    mode: queued
    triggers:
      - trigger: state
        entity_id: [sensor.garage_limit, number.charger_limit, switch.charger_enabled]
      - trigger: mqtt
        topic: garage/b/schedule
    conditions:
      # The charger can be reached, and is paused or within the present limit.
      - condition: template
        value_template: >-
          {% set limit = states('sensor.garage_limit') | int(0) %}
          {{ has_value('sensor.garage_schedule') and has_value('number.charger_limit')
             and (is_state('switch.charger_enabled', 'off')
                  or is_state('switch.charger_enabled', 'on')
                     and limit > 0 and states('number.charger_limit') | float(999) <= limit) }}
    actions:
      - action: mqtt.publish
        data:
          topic: garage/b/schedule/ack
          payload: "{{ state_attr('sensor.garage_limit', 'schedule') }}"
