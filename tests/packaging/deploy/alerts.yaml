# For promtool: each rule of examples/deploy/alerts.yaml fires on its fault, and none on a healthy bus.
rule_files: [../../../examples/deploy/alerts.yaml]
evaluation_interval: 15s

tests:
  - name: a healthy bus, with a restart of Redis that takes a minute, and another program that is down
    interval: 15s
    input_series:
      - {series: 'up{job="evbus",instance="a"}', values: 1x120}
      - {series: 'up{job="other",instance="b"}', values: 0x120}
      - {series: 'scrape_duration_seconds{job="evbus",instance="a"}', values: 0.01x120}
      - {series: 'scrape_duration_seconds{job="other",instance="b"}', values: 9x120}
      - {series: 'evbus_build_info{job="evbus",instance="a",bus="shop"}', values: 1x120}
      - {series: 'evbus_mode{job="evbus",instance="a",bus="shop",mode="degraded"}', values: 0x50 1x3 0x65}
      - {series: 'evbus_mode{job="evbus",instance="a",bus="shop",mode="hybrid"}', values: 1x50 0x3 1x65}
      - {series: 'evbus_connection_status{job="evbus",instance="a",bus="shop"}', values: 1x50 0x3 1x65}
      - {series: 'evbus_events_dropped_total{job="evbus",instance="a",bus="shop",where="outbox",reason="age"}', values: 0x120}
      - {series: 'evbus_events_dropped_total{job="evbus",instance="a",bus="shop",where="wire",reason="foreign"}', values: 0+5x120}
      - {series: 'evbus_outbox_events{job="evbus",instance="a",bus="shop"}', values: 10x50 3000+3000x3 10x65}
      - {series: 'evbus_outbox_events_limit{job="evbus",instance="a",bus="shop"}', values: 100000x120}
      - {series: 'evbus_outbox_bytes{job="evbus",instance="a",bus="shop"}', values: 6000x120}
      - {series: 'evbus_outbox_bytes_limit{job="evbus",instance="a",bus="shop"}', values: 67108864x120}
      - {series: 'evbus_gaps_by_cause_total{job="evbus",instance="a",bus="shop",cause="trimmed"}', values: 0x120}
      - {series: 'evbus_group_settled_total{job="evbus",instance="a",bus="shop",result="handled"}', values: 0+100x120}
      - {series: 'evbus_group_waiting_events{job="evbus",instance="a",bus="shop",group="g",type="t"}', values: 5x50 5000x3 5x65}
      - {series: 'evbus_group_settled_total{job="evbus",instance="a",bus="shop",result="dead"}', values: 0x120}
      - {series: 'evbus_subscribe_errors_total{job="evbus",instance="a",bus="shop",reason="refused"}', values: 0x120}
      - {series: 'evbus_subscribe_errors_total{job="evbus",instance="a",bus="shop",reason="handler"}', values: 0+1x120}
      - {series: 'evbus_loop_lag_seconds{job="evbus",instance="a",bus="shop"}', values: 0.001x120}
      - {series: 'evbus_delivery_seconds_bucket{job="evbus",instance="a",bus="shop",path="redis",le="0.001"}', values: 0+990x120}
      - {series: 'evbus_delivery_seconds_bucket{job="evbus",instance="a",bus="shop",path="redis",le="0.1"}', values: 0+1000x120}
      - {series: 'evbus_delivery_seconds_bucket{job="evbus",instance="a",bus="shop",path="redis",le="+Inf"}', values: 0+1000x120}
      # One gateway has gone. The group "paused" has no members.
      - {series: 'evbus_fleet_up{job="fleet",instance="g",source="groups"}', values: 1x50 0x3 1x65}
      - {series: 'evbus_fleet_up{job="fleet",instance="h",source="groups"}', values: 1x10 0x10 stale}
      - {series: 'evbus_fleet_group_waiting_events{job="fleet",instance="g",group="g",type="t"}', values: 5x120}
      - {series: 'evbus_fleet_group_in_flight_events{job="fleet",instance="g",group="g",type="t"}', values: 2x120}
      - {series: 'evbus_fleet_group_silence_seconds{job="fleet",instance="g",group="g",type="t"}', values: 4x120}
      - {series: 'evbus_fleet_group_dead_letters{job="fleet",instance="g",group="g",type="t"}', values: 0x120}
      - {series: 'evbus_fleet_group_waiting_events{job="fleet",instance="g",group="paused",type="t"}', values: 5x120}
      - {series: 'evbus_fleet_group_in_flight_events{job="fleet",instance="g",group="paused",type="t"}', values: 0x120}
      - {series: 'evbus_fleet_group_paused{job="fleet",instance="g",group="paused",type="t"}', values: 1x120}
      - {series: 'evbus_fleet_durable_lag_seconds{job="fleet",instance="g",kind="durable",name="d",pattern="t"}', values: 1x120}
      # Jobs arrive in bursts, and wait for a free worker.
      - {series: 'evbus_delivery_seconds_bucket{instance="jobs",path="redis",le="0.1"}', values: 0+20x120}
      - {series: 'evbus_delivery_seconds_bucket{instance="jobs",path="redis",le="2.5"}', values: 0+100x120}
      - {series: 'evbus_delivery_seconds_bucket{instance="jobs",path="redis",le="+Inf"}', values: 0+100x120}
      - {series: 'evbus_group_deliveries_total{instance="jobs",attempt="first"}', values: 0+100x120}
      # A durable subscription retries one call in 50.
      - {series: 'evbus_delivery_seconds_bucket{instance="retries",path="redis",le="0.1"}', values: 0+98x120}
      - {series: 'evbus_delivery_seconds_bucket{instance="retries",path="redis",le="2.5"}', values: 0+100x120}
      - {series: 'evbus_delivery_seconds_bucket{instance="retries",path="redis",le="+Inf"}', values: 0+100x120}
      - {series: 'evbus_events_handled_total{instance="retries",result="ok"}', values: 0+98x120}
      - {series: 'evbus_events_handled_total{instance="retries",result="failed"}', values: 0+2x120}
      # No event has come on this path yet.
      - {series: 'evbus_delivery_seconds_bucket{job="evbus",instance="a",bus="shop",path="local",le="0.1"}', values: 0x120}
      - {series: 'evbus_delivery_seconds_bucket{job="evbus",instance="a",bus="shop",path="local",le="+Inf"}', values: 0x120}
    promql_expr_test:
      - {expr: 'count_over_time(ALERTS{alertstate="firing"}[30m])', eval_time: 30m, exp_samples: []}

  - name: without Redis, and the outbox fills
    interval: 15s
    input_series:
      - {series: 'evbus_mode{instance="a",bus="shop",mode="degraded"}', values: 0x10 1x30}
      - {series: 'evbus_outbox_events{instance="a",bus="shop"}', values: 0x10 2000+2000x30}
      - {series: 'evbus_outbox_events_limit{instance="a",bus="shop"}', values: 100000x50}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 4m15s, exp_samples: []}
      - expr: count by (alertname, severity) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples:
          - {labels: '{alertname="EvbusWithoutRedis",severity="page"}', value: 1}
          - {labels: '{alertname="EvbusOutboxFills",severity="page"}', value: 1}

  - name: the outbox has few events, but large ones
    interval: 15s
    input_series:
      - {series: 'evbus_outbox_events{instance="a",bus="shop"}', values: 100x10}
      - {series: 'evbus_outbox_events_limit{instance="a",bus="shop"}', values: 100000x10}
      - {series: 'evbus_outbox_bytes{instance="a",bus="shop"}', values: 60000000x10}
      - {series: 'evbus_outbox_bytes_limit{instance="a",bus="shop"}', values: 67108864x10}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 2m
        exp_samples: [{labels: '{alertname="EvbusOutboxFills"}', value: 1}]

  - name: events are lost, and each reason leads to its section
    interval: 15s
    input_series:
      - {series: 'evbus_events_dropped_total{instance="a",bus="shop",where="subscription",reason="full"}', values: 0x10 20x20}
      - {series: 'evbus_events_dropped_total{instance="a",bus="shop",where="redis",reason="refused"}', values: 0x10 20x20}
      - {series: 'evbus_events_dropped_total{instance="a",bus="shop",where="outbox",reason="age"}', values: 0x10 20x20}
    alert_rule_test:
      - alertname: EvbusEventsLost
        eval_time: 5m
        exp_alerts:
          - exp_labels: {severity: page, instance: a, bus: shop, where: subscription, reason: full}
            exp_annotations:
              summary: >-
                shop (a) has lost about 20 events in 5 minutes. Location: subscription, reason: full. See
                "A slow subscriber".
          - exp_labels: {severity: page, instance: a, bus: shop, where: redis, reason: refused}
            exp_annotations:
              summary: >-
                shop (a) has lost about 20 events in 5 minutes. Location: redis, reason: refused. See
                "Channel permission denied".
          - exp_labels: {severity: page, instance: a, bus: shop, where: outbox, reason: age}
            exp_annotations:
              summary: >-
                shop (a) has lost about 20 events in 5 minutes. Location: outbox, reason: age. See
                "Events were lost in an outage".

  - name: Redis loses acknowledged events
    interval: 15s
    input_series:
      - {series: 'evbus_events_rolled_back_total{instance="a",bus="shop"}', values: 0x10 20x20}
      - {series: 'evbus_events_rolled_back_total{instance="b",bus="shop"}', values: 0x30}
    alert_rule_test:
      - alertname: EvbusEventsRolledBack
        eval_time: 5m
        exp_alerts:
          - exp_labels: {severity: page, instance: a, bus: shop}
            exp_annotations:
              summary: >-
                Redis has lost acknowledged events of shop (a), which may have been delivered. See
                "Events were lost in an outage".

  - name: a gap, a dead letter, a refused subscription
    interval: 15s
    input_series:
      - {series: 'evbus_gaps_by_cause_total{instance="a",bus="shop",cause="trimmed"}', values: 0x10 1x60}
      - {series: 'evbus_group_settled_total{instance="a",bus="shop",result="dead"}', values: 0x10 1x60}
      - {series: 'evbus_subscribe_errors_total{instance="a",bus="shop",reason="refused"}', values: 0x10 1x60}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 4m
        exp_samples:
          - {labels: '{alertname="EvbusGap"}', value: 1}
          - {labels: '{alertname="EvbusDeadLetters"}', value: 1}
          - {labels: '{alertname="EvbusSubscriptionRefused"}', value: 1}
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 15m, exp_samples: []}

  - name: a group falls behind, and two of its members say so
    interval: 15s
    input_series:
      - {series: 'evbus_group_waiting_events{instance="a",bus="shop",group="g",type="t"}', values: 2000x30}
      - {series: 'evbus_group_waiting_events{instance="b",bus="shop",group="g",type="t"}', values: 2010x30}
    promql_expr_test:
      - expr: count by (alertname, severity) (ALERTS{alertstate="firing"})
        eval_time: 6m
        exp_samples: [{labels: '{alertname="EvbusGroupBehind",severity="ticket"}', value: 1}]

  - name: of groups with an old job, only the one without progress or an excuse is stuck
    interval: 1m
    input_series:
      - {series: 'evbus_group_oldest_age_seconds{instance="a",group="stuck",type="t"}', values: 0+60x30}
      - {series: 'evbus_group_waiting_events{instance="a",group="stuck",type="t"}', values: 3+1x30}
      - {series: 'evbus_group_in_hand_events{instance="a",group="stuck",type="t"}', values: 1x30}
      - {series: 'evbus_group_retrying_events{instance="a",group="stuck",type="t"}', values: 0x30}
      - {series: 'evbus_group_handled_total{instance="a",group="stuck",type="t"}', values: 7x30}
      - {series: 'evbus_group_oldest_age_seconds{instance="a",group="busy",type="t"}', values: 0+60x30}
      - {series: 'evbus_group_waiting_events{instance="a",group="busy",type="t"}', values: 3x30}
      - {series: 'evbus_group_in_hand_events{instance="a",group="busy",type="t"}', values: 1x30}
      - {series: 'evbus_group_retrying_events{instance="a",group="busy",type="t"}', values: 0x30}
      - {series: 'evbus_group_handled_total{instance="a",group="busy",type="t"}', values: 0+1x30}
      - {series: 'evbus_group_oldest_age_seconds{instance="a",group="released",type="t"}', values: 0+60x30}
      - {series: 'evbus_group_waiting_events{instance="a",group="released",type="t"}', values: 90-1x30}
      - {series: 'evbus_group_in_hand_events{instance="a",group="released",type="t"}', values: 1x30}
      - {series: 'evbus_group_retrying_events{instance="a",group="released",type="t"}', values: 0x30}
      - {series: 'evbus_group_oldest_age_seconds{instance="a",group="retrying",type="t"}', values: 0+60x30}
      - {series: 'evbus_group_waiting_events{instance="a",group="retrying",type="t"}', values: 3x30}
      - {series: 'evbus_group_in_hand_events{instance="a",group="retrying",type="t"}', values: 0x30}
      - {series: 'evbus_group_retrying_events{instance="a",group="retrying",type="t"}', values: 3x30}
      - {series: 'evbus_group_handled_total{instance="a",group="retrying",type="t"}', values: 7x30}
      - {series: 'evbus_group_oldest_age_seconds{instance="a",group="paused",type="t"}', values: 0+60x30}
      - {series: 'evbus_group_waiting_events{instance="a",group="paused",type="t"}', values: 3x30}
      - {series: 'evbus_group_in_hand_events{instance="a",group="paused",type="t"}', values: 0x30}
      - {series: 'evbus_group_retrying_events{instance="a",group="paused",type="t"}', values: 0x30}
      - {series: 'evbus_group_handled_total{instance="a",group="paused",type="t"}', values: 7x30}
      - {series: 'evbus_fleet_group_paused{instance="g",group="paused",type="t"}', values: 1x30}
    promql_expr_test:
      - {expr: 'ALERTS', eval_time: 14m, exp_samples: []}
      - expr: count by (alertname, group) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples: [{labels: '{alertname="EvbusGroupStuck",group="stuck"}', value: 1}]

  - name: handlers fail in a durable, in a group, and briefly
    interval: 1m
    input_series:
      - {series: 'evbus_subscription_state{instance="a",state="failing",kind="durable"}', values: 1x10}
      - {series: 'evbus_subscription_state{instance="b",state="failing",kind="group"}', values: 1x10}
      - {series: 'evbus_subscription_state{instance="c",state="failing",kind="plain"}', values: _ _ 1 1 stale}
    promql_expr_test:
      - expr: count by (instance, severity) (ALERTS{alertstate="firing"})
        eval_time: 6m
        exp_samples:
          - {labels: '{instance="a",severity="page"}', value: 1}
          - {labels: '{instance="b",severity="ticket"}', value: 1}

  - name: all workers have crashed, and two gateways report the same figures
    interval: 15s
    input_series:
      - {series: 'evbus_fleet_group_waiting_events{job="fleet",instance="g",group="g",type="t"}', values: 2000x30}
      - {series: 'evbus_fleet_group_waiting_events{job="fleet",instance="h",group="g",type="t"}', values: 2000x30}
      - {series: 'evbus_fleet_group_in_flight_events{job="fleet",instance="g",group="g",type="t"}', values: 2x30}
      - {series: 'evbus_fleet_group_in_flight_events{job="fleet",instance="h",group="g",type="t"}', values: 2x30}
      - {series: 'evbus_fleet_group_silence_seconds{job="fleet",instance="g",group="g",type="t"}', values: 60+15x30}
      - {series: 'evbus_fleet_group_silence_seconds{job="fleet",instance="h",group="g",type="t"}', values: 60+15x30}
      - {series: 'evbus_fleet_group_dead_letters{job="fleet",instance="g",group="g",type="t"}', values: 1x30}
      - {series: 'evbus_fleet_group_dead_letters{job="fleet",instance="h",group="g",type="t"}', values: 1x30}
      - {series: 'evbus_fleet_durable_lag_seconds{job="fleet",instance="g",kind="durable",name="d",pattern="t"}', values: 400x30}
      - {series: 'evbus_fleet_durable_lag_seconds{job="fleet",instance="h",kind="durable",name="d",pattern="t"}', values: 400x30}
      - {series: 'evbus_fleet_up{job="fleet",instance="g",source="groups"}', values: 1x30}
      - {series: 'evbus_group_settled_total{instance="a",bus="shop",result="dead"}', values: 0x10 1x20}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 6m
        exp_samples:
          - {labels: '{alertname="EvbusGroupBehind"}', value: 1}
          - {labels: '{alertname="EvbusGroupWithoutMembers"}', value: 1}
          - {labels: '{alertname="EvbusDeadLetters"}', value: 1}
          - {labels: '{alertname="EvbusDurableBehind"}', value: 1}
    alert_rule_test:
      - alertname: EvbusGroupWithoutMembers
        eval_time: 6m
        exp_alerts:
          - exp_labels: {severity: page, group: g, type: t}
            exp_annotations:
              summary: >-
                The group g has 2002 events of type t and no live member. Start its workers; see "A group's stream
                grows".

  - name: groups copy stored events without a member, slowly, and briefly
    interval: 1m
    input_series:
      - {series: 'evbus_fleet_group_uncopied_events{group="unserved",type="t"}', values: 1x40}
      - {series: 'evbus_fleet_group_waiting_events{group="unserved",type="t"}', values: 0x40}
      - {series: 'evbus_fleet_group_in_flight_events{group="unserved",type="t"}', values: 0x40}
      - {series: 'evbus_fleet_group_uncopied_events{group="slow",type="t"}', values: 5x40}
      - {series: 'evbus_fleet_group_waiting_events{group="slow",type="t"}', values: 0x40}
      - {series: 'evbus_fleet_group_in_flight_events{group="slow",type="t"}', values: 0x40}
      - {series: 'evbus_fleet_group_silence_seconds{group="slow",type="t"}', values: 1x40}
      - {series: 'evbus_fleet_group_uncopied_events{group="brief",type="t"}', values: 900000x20 0x20}
      - {series: 'evbus_fleet_group_waiting_events{group="brief",type="t"}', values: 0x40}
      - {series: 'evbus_fleet_group_in_flight_events{group="brief",type="t"}', values: 0x40}
      - {series: 'evbus_fleet_group_silence_seconds{group="brief",type="t"}', values: 1x40}
    promql_expr_test:
      - expr: count by (alertname, group) (ALERTS{alertstate="firing"})
        eval_time: 31m
        exp_samples:
          - {labels: '{alertname="EvbusGroupWithoutMembers",group="unserved"}', value: 1}
          - {labels: '{alertname="EvbusGroupStillCopying",group="unserved"}', value: 1}
          - {labels: '{alertname="EvbusGroupStillCopying",group="slow"}', value: 1}
    alert_rule_test:
      - {alertname: EvbusGroupBehind, eval_time: 10m, exp_alerts: []}
      - alertname: EvbusGroupWithoutMembers
        eval_time: 6m
        exp_alerts:
          - exp_labels: {severity: page, group: unserved, type: t}
            exp_annotations:
              summary: >-
                The group unserved has uncopied events of type t and no live member. Start its workers; see "A group's
                stream grows".

  - name: a source of the fleet metrics is denied, is often late, or has no gateway any more
    interval: 15s
    input_series:
      - {series: 'evbus_fleet_up{job="fleet",instance="g",source="durables"}', values: 0x40}
      - {series: 'evbus_fleet_up{job="fleet",instance="h",source="durables"}', values: 0x40}
      - {series: 'evbus_fleet_up{job="fleet",instance="g",source="groups"}', values: 1x2 0 1x2 0 1x2 0 1x2 0 1x2 0 1x2 0 1x2 0 1x2 0 1x2 0 1x2 0}
      - {series: 'evbus_fleet_up{job="fleet",instance="g",source="scheduled"}', values: 1x4 stale}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 9m
        exp_samples: [{labels: '{alertname="EvbusFleetUnknown"}', value: 3}]

  - name: a handler holds the loop, which answers Prometheus late, or not at all, or not itself
    interval: 15s
    input_series:
      - {series: 'up{job="evbus",instance="late"}', values: 1x40}
      - {series: 'scrape_duration_seconds{job="evbus",instance="late"}', values: 3x40}
      - {series: 'evbus_build_info{job="evbus",instance="late",bus="shop"}', values: 1x40}
      - {series: 'up{job="evbus",instance="never"}', values: 1x10 0x30}
      - {series: 'scrape_duration_seconds{job="evbus",instance="never"}', values: 0.01x10 10x30}
      - {series: 'evbus_build_info{job="evbus",instance="never",bus="shop"}', values: 1x10 stale}
      - {series: 'evbus_loop_lag_seconds{job="evbus",instance="another server",bus="shop"}', values: 3x40}
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 9m
        exp_samples:
          - {labels: '{alertname="EvbusLoopHeld",instance="late"}', value: 1}
          - {labels: '{alertname="EvbusLoopHeld",instance="another server"}', value: 1}
          - {labels: '{alertname="EvbusNoAnswer",instance="never"}', value: 1}

  - name: a reload leaves a port of a range unused, and a process with a fixed port ends
    interval: 15s
    input_series:
      - {series: 'up{job="web",instance="range",port_range="yes"}', values: 1x10 0x30}
      - {series: 'evbus_build_info{job="web",instance="range",port_range="yes",bus="shop"}', values: 1x10 stale}
      - {series: 'up{job="web",instance="fixed"}', values: 1x10 0x30}
      - {series: 'evbus_build_info{job="web",instance="fixed",bus="shop"}', values: 1x10 stale}
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 9m
        exp_samples: [{labels: '{alertname="EvbusNoAnswer",instance="fixed"}', value: 1}]

  - name: orphaned events stay although processes take turns, are sent, or wait in an outage
    interval: 1m
    input_series:
      - {series: 'evbus_orphaned_events{instance="stuck",bus="shop"}', values: 50 0 50 0 50 0 50 0 50 0 50 0 50}
      - {series: 'evbus_orphaned_events{instance="sent",bus="shop"}', values: 50x2 0x10}
      - {series: 'evbus_orphaned_events{instance="outage",bus="shop"}', values: 50x12}
      - {series: 'evbus_mode{instance="outage",bus="shop",mode="degraded"}', values: 1x12}
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 12m
        exp_samples:
          - {labels: '{alertname="EvbusOrphanedEvents",instance="stuck"}', value: 1}
          - {labels: '{alertname="EvbusWithoutRedis",instance="outage"}', value: 1}

  - name: a durable subscription that loses ground fires one alert
    interval: 1m
    input_series:
      - {series: 'evbus_healthy{instance="a",bus="shop"}', values: 1x1 0x20}
      - {series: 'evbus_state{instance="a",bus="shop",state="stalled"}', values: 0x1 1x20}
      - series: 'evbus_subscription_state{instance="a",bus="shop",state="stalled",kind="durable",name="d",pattern="t"}'
        values: _x2 1x20
      - {series: 'evbus_history_lag_seconds{instance="a",bus="shop",pattern="t"}', values: 200+20x22}
      - {series: 'evbus_fleet_durable_lag_seconds{instance="g",kind="durable",name="d",pattern="t"}', values: 200+20x22}
      - {series: 'evbus_gaps_by_cause_total{instance="a",bus="shop",cause="unkept"}', values: 0x1 1x9 2x10}
      - {series: 'evbus_delivery_seconds_bucket{instance="a",bus="shop",path="redis",le="0.25"}', values: 0x22}
      - {series: 'evbus_delivery_seconds_bucket{instance="a",bus="shop",path="redis",le="+Inf"}', values: 0+100x22}
    promql_expr_test:
      - expr: count by (alertname) (max_over_time(ALERTS{alertstate="firing"}[20m]))
        eval_time: 20m
        exp_samples: [{labels: '{alertname="EvbusDegraded"}', value: 1}]

  - name: the gap of a resolved incident fires no alert, but a later one and that of a brief stall do
    interval: 30s
    input_series:
      - {series: 'evbus_healthy{instance="once",bus="shop"}', values: 1x9 0x6 1x30}
      - {series: 'evbus_state{instance="once",bus="shop",state="stalled"}', values: 0x9 1x6 0x30}
      - {series: 'evbus_gaps_by_cause_total{instance="once",bus="shop",cause="unkept"}', values: 0x9 1x5 2x31}
      - {series: 'evbus_healthy{instance="later",bus="shop"}', values: 1x9 0x6 1x30}
      - {series: 'evbus_state{instance="later",bus="shop",state="stalled"}', values: 0x9 1x6 0x30}
      - {series: 'evbus_gaps_by_cause_total{instance="later",bus="shop",cause="unkept"}', values: 0x9 1x8 2x28}
      - {series: 'evbus_healthy{instance="brief",bus="shop"}', values: 1x9 0 1x36}
      - {series: 'evbus_state{instance="brief",bus="shop",state="stalled"}', values: 0x9 1 0x36}
      - {series: 'evbus_gaps_by_cause_total{instance="brief",bus="shop",cause="unkept"}', values: 0x9 1x37}
    promql_expr_test:
      - expr: count by (alertname, instance) (max_over_time(ALERTS{alertstate="firing"}[20m]))
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="EvbusDegraded",instance="once"}', value: 1}
          - {labels: '{alertname="EvbusDegraded",instance="later"}', value: 1}
          - {labels: '{alertname="EvbusGap",instance="later"}', value: 1}
          - {labels: '{alertname="EvbusGap",instance="brief"}', value: 1}

  - name: a stalled subscription hides no trimmed events, and nothing of other buses or names
    interval: 1m
    input_series:
      - {series: 'evbus_state{instance="a",bus="shop",state="stalled"}', values: 1x10}
      - {series: 'evbus_state{instance="b",bus="shop",state="stalled"}', values: 0x10}
      - series: 'evbus_subscription_state{instance="a",bus="shop",state="stalled",kind="durable",name="d",pattern="t"}'
        values: 1x10
      - {series: 'evbus_fleet_durable_lag_seconds{instance="g",kind="durable",name="e",pattern="t"}', values: 400x10}
      - {series: 'evbus_gaps_by_cause_total{instance="a",bus="shop",cause="trimmed"}', values: 0+1x10}
      - {series: 'evbus_gaps_by_cause_total{instance="b",bus="shop",cause="unkept"}', values: 0+1x10}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples:
          - {labels: '{alertname="EvbusDurableBehind"}', value: 1}
          - {labels: '{alertname="EvbusGap"}', value: 2}

  - name: two events in a hundred take longer than 100 ms
    interval: 15s
    input_series:
      - {series: 'evbus_delivery_seconds_bucket{instance="a",bus="shop",path="redis",le="0.1"}', values: 0+98x80}
      - {series: 'evbus_delivery_seconds_bucket{instance="a",bus="shop",path="redis",le="0.25"}', values: 0+100x80}
      - {series: 'evbus_delivery_seconds_bucket{instance="a",bus="shop",path="redis",le="+Inf"}', values: 0+100x80}
      - {series: 'evbus_group_deliveries_total{instance="a",bus="shop",attempt="first"}', values: 7x80}
      - {series: 'evbus_events_handled_total{instance="a",bus="shop",result="failed"}', values: 7x80}
      - {series: 'evbus_group_deliveries_total{instance="b",bus="shop",attempt="first"}', values: 0+100x80}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 9m, exp_samples: []}
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 15m
        exp_samples: [{labels: '{alertname="EvbusSlow"}', value: 1}]

  - name: a healthy environment does not hide the faults of another
    interval: 1m
    input_series:
      - {series: 'evbus_group_oldest_age_seconds{env="live",group="g",type="t"}', values: 0+60x30}
      - {series: 'evbus_group_waiting_events{env="live",group="g",type="t"}', values: 3x30}
      - {series: 'evbus_group_in_hand_events{env="live",group="g",type="t"}', values: 1x30}
      - {series: 'evbus_group_retrying_events{env="live",group="g",type="t"}', values: 0x30}
      - {series: 'evbus_group_handled_total{env="live",group="g",type="t"}', values: 7x30}
      - {series: 'evbus_group_handled_total{env="test",group="g",type="t"}', values: 0+9x30}
      - {series: 'evbus_group_settled_total{env="live",result="dead"}', values: 0+1x30}
      - {series: 'evbus_fleet_up{env="live",job="fleet",source="groups"}', values: 0x30}
      - {series: 'evbus_fleet_up{env="test",job="fleet",source="groups"}', values: 1x30}
    promql_expr_test:
      - expr: count by (alertname, env) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="EvbusGroupStuck",env="live"}', value: 1}
          - {labels: '{alertname="EvbusDeadLetters",env="live"}', value: 1}
          - {labels: '{alertname="EvbusFleetUnknown",env="live"}', value: 1}
