/* services_print.h - the reports of evbus_services_json() as text. Main thread. */
#ifndef SERVICES_PRINT_H
#define SERVICES_PRINT_H
#include <jansson.h>

void services_print_table(json_t *services); /* one line for each */
void services_print_detail(json_t *service);

#endif
