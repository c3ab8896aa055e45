kubernetes: { enabled: false }
cluster: { existingSecret: my-ring }
gateway: { auth: { rootKeySecret: root-key } }
