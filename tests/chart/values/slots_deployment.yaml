kind: Deployment
replicas: 3
hotRestart: { slots: true }
envoy:
  image: { digest: "sha256:0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef" }
  slots:
    b: { tag: distroless-v1.39.3 }
settings: { max_draining_epochs: 1 }
