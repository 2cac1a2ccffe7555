/* sse.h - GET /events: Server-Sent Events. */
#ifndef GATEWAY_SSE_H
#define GATEWAY_SSE_H
#include "http.h"

void sse_serve(struct request *request);
void sse_keep_alive(struct gateway *gateway); /* now and then: a comment to clients without news */
/* Once a second: closes clients that send something. */
void sse_check_input(struct gateway *gateway);

#endif
