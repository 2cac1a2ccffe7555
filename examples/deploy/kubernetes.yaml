# A service with libevbus. Replace REDIS-HOST, APP-PASSWORD and the image.
apiVersion: v1
kind: Secret
metadata:
  name: evbus-example
stringData:
  redis-password: APP-PASSWORD
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: evbus-example
spec:
  replicas: 2
  selector:
    matchLabels: {app: evbus-example}
  template:
    metadata:
      labels: {app: evbus-example}
      annotations:
        # For a Prometheus that looks for them. With the Prometheus Operator, write a PodMonitor
        # for the port "http" instead.
        prometheus.io/scrape: "true"
        prometheus.io/port: "9101"
    spec:
      # More than the 30 s that the program gives evbus_close() to send and to finish events.
      # With evbus_default(), more than close.timeout.
      terminationGracePeriodSeconds: 35
      automountServiceAccountToken: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 65534
        fsGroup: 65534 # may read the secret
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: worker
          image: evbus-example
          imagePullPolicy: IfNotPresent
          env: # as in production.conf
            - {name: EVBUS_BUS_NAME, value: evbus-example} # the label "bus" of all metrics
            - {name: EVBUS_BUS_MODE, value: hybrid}
            - {name: EVBUS_REDIS_HOST, value: REDIS-HOST}
            - {name: EVBUS_REDIS_USERNAME, value: app}
            # The bus reads the file for each connection, so a new password needs no restart.
            - {name: EVBUS_REDIS_PASSWORD_FILE, value: /run/secrets/evbus/redis-password}
            - {name: EVBUS_LOG_STDERR, value: "yes"}
            # If the service publishes, enable this setting, and see the volume "outbox".
            #- {name: EVBUS_OUTBOX_FILE, value: /var/lib/evbus-example/outbox/}
            # Answers over IPv6 and IPv4. On nodes without IPv6, use "0.0.0.0:9101".
            - {name: EVBUS_HTTP_LISTEN, value: "[::]:9101"}
          ports:
            - {name: http, containerPort: 9101}
          # The port is open as soon as the bus is, with or without Redis.
          startupProbe:
            httpGet: {path: /health/live, port: http}
            periodSeconds: 1
            failureThreshold: 30
          # Restarts the container if the bus's loop has not answered for a minute. An outage of
          # Redis does not: a restart would lose the outbox. Handlers that take longer belong on
          # worker threads.
          livenessProbe:
            httpGet: {path: /health/live, port: http}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          # Fails while the bus closes, and, with health.require.redis=yes, while Redis is unreachable.
          readinessProbe:
            httpGet: {path: /health/ready, port: http}
            periodSeconds: 5
            timeoutSeconds: 2
            failureThreshold: 2
          resources:
            requests: {cpu: 50m, memory: 64Mi}
            # By default, the outbox and each queue take up to 64 MiB, and the bus's reserve
            # up to 192 MiB. No limit for CPU time: it would delay events.
            limits: {memory: 512Mi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: secrets, mountPath: /run/secrets/evbus, readOnly: true}
            - {name: outbox, mountPath: /var/lib/evbus-example/outbox}
      volumes:
        # An emptyDir survives a crash of the container, but not a deploy or an eviction. To keep
        # unsent events then too, use a StatefulSet with a persistent volume for each pod.
        - name: outbox
          emptyDir: {}
        - name: secrets
          secret:
            secretName: evbus-example
            defaultMode: 0440
