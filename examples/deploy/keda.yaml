# Scales the Deployment of kubernetes.yaml from zero with KEDA, on the fleet metrics of evbus-gateway. Replace
# PROMETHEUS-HOST. The fields follow KEDA's documentation; the tests run the query, but not KEDA.
#
# Needs KEDA 2.19 or later. In 2.17 and 2.18, the fallback does not start the first worker, which creates the group.
# If the workers can stay at zero for over seven days, set EVBUS_GROUP_TTL=0 for them, or their group is removed.
apiVersion: keda.sh/v1alpha1
kind: ScaledObject
metadata:
  name: evbus-example
spec:
  scaleTargetRef:
    name: evbus-example
  minReplicaCount: 0
  maxReplicaCount: 10
  pollingInterval: 15
  cooldownPeriod: 300
  # While the query has no result: the gateway cannot read Redis, or no worker has created the group yet.
  fallback: {failureThreshold: 3, replicas: 1}
  triggers:
    - type: prometheus
      metricType: AverageValue # the threshold is per worker
      metadata:
        serverAddress: http://PROMETHEUS-HOST:9090
        # max, because each replica of the gateway reports the same group. In-flight jobs count, so that a worker is
        # there to finish or take over the last ones. A paused group needs no worker. Uncopied events count as one
        # job, because their number is only an upper bound.
        query: >-
          max((evbus_fleet_group_waiting_events{group="workers",type="job"} + evbus_fleet_group_in_flight_events
          + (evbus_fleet_group_uncopied_events > bool 0 or 0 * evbus_fleet_group_paused))
          * (1 - evbus_fleet_group_paused))
        threshold: "100" # jobs for each worker
        activationThreshold: "0" # one job starts the first worker
        ignoreNullValues: "false" # no result is an error, not an empty backlog
