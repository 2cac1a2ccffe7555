# Redis, a service with libevbus, Prometheus and Grafana on one machine. README.md has the commands.
name: evbus-example

services:
  redis:
    image: redis:7
    command: redis-server /etc/redis/redis.conf
    restart: unless-stopped
    volumes:
      - ./redis.conf:/etc/redis/redis.conf:ro
      - ./users.acl:/etc/redis/users.acl:ro
      - redis:/data
    healthcheck:
      # The user "probe" needs no password and may do nothing else.
      test: redis-cli --user probe --pass any --no-auth-warning ping | grep PONG
      interval: 5s
      timeout: 3s

  worker:
    image: evbus-example
    build:
      context: ../..
      dockerfile: examples/deploy/Containerfile
    restart: unless-stopped
    # More than the 30 s that the program gives evbus_close() to send and to finish events.
    stop_grace_period: 35s
    depends_on:
      redis:
        condition: service_healthy
    secrets: [redis-password]
    environment: # as in production.conf
      EVBUS_BUS_NAME: worker # the label "bus" of all metrics
      EVBUS_BUS_MODE: hybrid
      EVBUS_REDIS_HOST: redis
      EVBUS_REDIS_USERNAME: app
      EVBUS_REDIS_PASSWORD_FILE: /run/secrets/redis-password
      EVBUS_LOG_STDERR: "yes"
      # Only the containers of this file reach the port: it is not published.
      EVBUS_HTTP_LISTEN: 0.0.0.0:9101
    healthcheck:
      test: curl -fsS -m 4 http://127.0.0.1:9101/health/ready
      interval: 10s
      timeout: 5s

  prometheus:
    image: prom/prometheus
    restart: unless-stopped
    ports: ["127.0.0.1:9090:9090"]
    volumes:
      - ./prometheus.yml:/etc/prometheus/prometheus.yml:ro
      - ./alerts.yaml:/etc/prometheus/alerts.yaml:ro
      - prometheus:/prometheus

  grafana:
    image: grafana/grafana
    restart: unless-stopped
    ports: ["127.0.0.1:3000:3000"]
    environment:
      # Viewing needs no login. To change something, log in as admin with the password admin.
      GF_AUTH_ANONYMOUS_ENABLED: "true"
    volumes:
      - ./grafana-datasource.yaml:/etc/grafana/provisioning/datasources/evbus.yaml:ro
      - ./grafana-dashboards.yaml:/etc/grafana/provisioning/dashboards/evbus.yaml:ro
      - ./dashboard.json:/etc/grafana/dashboards/evbus.json:ro
      - grafana:/var/lib/grafana

secrets:
  redis-password:
    file: ./redis-password

volumes:
  redis:
  prometheus:
  grafana:
