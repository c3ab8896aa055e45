name: Feature request
description: A missing capability or an improvement
labels: [idea]
body:
  - type: textarea
    id: goal
    attributes:
      label: What do you want to do?
      description: Describe the use case and the tools involved.
    validations:
      required: true
  - type: textarea
    id: today
    attributes:
      label: What is your current workaround?
