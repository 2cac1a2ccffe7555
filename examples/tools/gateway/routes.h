/* routes.h - the HTTP routes: path, method, scope and function. it_gateway_tokens tries each. */
#ifndef GATEWAY_ROUTES_H
#define GATEWAY_ROUTES_H

#define ROUTE_TABLE(X)                                                                             \
    X("/", GET, NONE, dashboard_file)                                                              \
    X("/dashboard/dashboard.css", GET, NONE, dashboard_file)                                       \
    X("/dashboard/events.js", GET, NONE, dashboard_file)                                           \
    X("/dashboard/gateway.js", GET, NONE, dashboard_file)                                          \
    X("/dashboard/groups.js", GET, NONE, dashboard_file)                                           \
    X("/dashboard/icon.svg", GET, NONE, dashboard_file)                                            \
    X("/dashboard/main.js", GET, NONE, dashboard_file)                                             \
    X("/dashboard/outage.js", GET, NONE, dashboard_file)                                           \
    X("/dashboard/publish.js", GET, NONE, dashboard_file)                                          \
    X("/dashboard/status.js", GET, NONE, dashboard_file)                                           \
    X("/dashboard/text.js", GET, NONE, dashboard_file)                                             \
    X("/dashboard/durables.js", GET, NONE, dashboard_file)                                         \
    X("/dashboard/fleet.js", GET, NONE, dashboard_file)                                            \
    X("/dashboard/services.js", GET, NONE, dashboard_file)                                         \
    X("/dashboard/dead.js", GET, NONE, dashboard_file)                                             \
    X("/dashboard/jobs.js", GET, NONE, dashboard_file)                                             \
    X("/dashboard/search.js", GET, NONE, dashboard_file)                                           \
    X("/dashboard/trace.js", GET, NONE, dashboard_file)                                            \
    X("/dashboard/verdict.js", GET, NONE, dashboard_file)                                          \
    X("/dashboard/view.js", GET, NONE, dashboard_file)                                             \
    X("/dashboard/state", GET, ADMIN, dashboard_state)                                             \
    X("/fleet/services", GET, ADMIN, fleet_services)                                               \
    X("/fleet/groups", GET, ADMIN, fleet_groups)                                                   \
    X("/fleet/durables", GET, ADMIN, fleet_durables)                                               \
    X("/fleet/dead", GET, ADMIN, fleet_dead)                                                       \
    X("/fleet/scheduled", GET, ADMIN, fleet_scheduled)                                             \
    X("/fleet/metrics", GET, METRICS, fleet_metrics)                                               \
    X("/fleet/jobs", GET, ADMIN, jobs_list)                                                        \
    X("/fleet/jobs/history", GET, ADMIN, jobs_history)                                             \
    X("/fleet/jobs/run", POST, ADMIN, action_run_job)                                              \
    X("/fleet/jobs/remove", POST, ADMIN, action_remove_job)                                        \
    X("/fleet/groups/pause", POST, ADMIN, action_pause)                                            \
    X("/fleet/groups/resume", POST, ADMIN, action_resume)                                          \
    X("/fleet/groups/purge", POST, ADMIN, action_purge)                                            \
    X("/fleet/durables/delete", POST, ADMIN, action_delete)                                        \
    X("/fleet/dead/retry", POST, ADMIN, action_retry)                                              \
    X("/fleet/dead/drop", POST, ADMIN, action_drop)                                                \
    X("/fleet/scheduled/cancel", POST, ADMIN, action_cancel)                                       \
    X("/api/events/publish", POST, PUBLISH, api_publish)                                           \
    X("/api/events/history", GET, HISTORY, api_history)                                            \
    X("/api/events/trace", GET, TRACE, trace_serve)                                                \
    X("/api/events/health", GET, ADMIN, api_bus_health)                                            \
    X("/events", GET, READ, sse_serve)                                                             \
    X("/health", GET, ADMIN, api_health)                                                           \
    X("/health/live", GET, NONE, api_live)                                                         \
    X("/health/ready", GET, NONE, api_ready)                                                       \
    X("/groups", GET, ADMIN, api_groups)                                                           \
    X("/metrics", GET, METRICS, api_metrics)                                                       \
    X("/stats", GET, ADMIN, api_stats)

#endif
