/* masters.h - Redis servers of a program's own, on the server's core. */
#ifndef BENCH_MASTERS_H
#define BENCH_MASTERS_H
#include <stdbool.h>

#define MASTERS_MAX 6

void masters_start(int count, bool clustered); /* then each has an equal share of the slots */
void masters_turn_to(int master); /* from here on, the functions of resp.h mean this one */
double masters_cpu_ns(void);      /* what all have used so far */
void masters_stop(void);
#endif
