name: Bug report
description: An incorrect response, a crash, lost or unreadable data, or an unclear message
labels: [bug]
body:
  - type: markdown
    attributes:
      value: |
        If data is at risk, keep the data directories of all nodes intact. To report a vulnerability, see SECURITY.md.
  - type: textarea
    id: what
    attributes:
      label: What happened, and what did you expect?
      description: Include commands or requests that reproduce the problem.
    validations:
      required: true
  - type: textarea
    id: status
    attributes:
      label: Cluster status and logs
      description: The output of `dht status` and the node logs from that time. Check them for sensitive data before posting.
      render: text
  - type: input
    id: version
    attributes:
      label: Version
      description: "`dht --version`, and the image if you use one"
    validations:
      required: true
  - type: dropdown
    id: place
    attributes:
      label: Environment
      options: [Kubernetes, Docker or Podman, Linux, macOS, Other]
    validations:
      required: true
