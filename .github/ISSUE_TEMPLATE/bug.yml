name: Bug report
description: A wrong result, a crash, or advice that does not work
body:
  - type: textarea
    id: problem
    attributes:
      label: What happened, and what did you expect?
    validations:
      required: true
  - type: textarea
    id: reproduction
    attributes:
      label: A scenario, a short program or a replay line
      description: >-
        A replay line also needs the code of its agents. A run's folder and page hold the agents'
        private inputs, so share them only if those may be public.
      render: text
    validations:
      required: true
  - type: textarea
    id: doctor
    attributes:
      label: The output of `vicinal doctor`
      description: It includes the versions of vicinal and Python.
      render: text
    validations:
      required: true
