/* main.c - the program around the service: it reads the variables EVBUS_* and runs until it gets a signal. */
#include "reminders.h"
#include <signal.h>
#include <stdio.h>

int main(void)
{
    int number;
    sigset_t ends;
    sigemptyset(&ends);
    sigaddset(&ends, SIGTERM);
    sigaddset(&ends, SIGINT);
    sigprocmask(SIG_BLOCK, &ends, NULL); /* before the bus starts its thread */
    evbus_config *config = evbus_config_new();
    int failed = evbus_config_set(config, "log.stderr", "yes") < 0 ||
                 evbus_config_load_env(config, NULL) < 0;
    struct reminders *reminders = failed ? NULL : reminders_open(config);
    evbus_config_free(config);
    if (!reminders) {
        fprintf(stderr, "%s\n", evbus_last_error());
        return 1;
    }
    sigwait(&ends, &number);
    reminders_close(reminders);
    return 0;
}
