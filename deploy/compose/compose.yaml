# Envoy with epochd in front of it. docs/integrations.md tells what to do with it.
services:
  install:
    image: epochd:0.2.0
    command: [install, --to, /opt/epochd]
    # A new volume belongs to root.
    user: "0:0"
    volumes:
      - programs:/opt/epochd

  envoy:
    image: envoyproxy/envoy:distroless-v1.40.0
    depends_on:
      install:
        condition: service_completed_successfully
    entrypoint: [/opt/epochd/epochd, envoy]
    command: [-c, /etc/envoy/envoy.yaml]
    environment:
      # So that `docker compose exec` finds epochd by its name, and epochd its socket.
      PATH: /opt/epochd:/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin
      EPOCHD_API_SOCKET: /tmp/epochd/api.sock
      EPOCHD_STATE_DIR: /tmp/epochd/state
      # For `epochd push`; it lasts as long as the container.
      EPOCHD_BINARY_DIR: /tmp/epochd/slots
      EPOCHD_ON_STOP: drain
    # Longer than the drain, and than what epochd takes for granted (EPOCHD_GRACE_PERIOD).
    stop_grace_period: 60s
    ports:
      - ${PORT:-8080}:8080
    volumes:
      - programs:/opt/epochd:ro
      # The directory: a file that is mounted alone stays the old one when an editor replaces it.
      - ./envoy:/etc/envoy:ro

volumes:
  programs:
