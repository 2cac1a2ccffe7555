/*
 * codec_cloud.h - an event as a CloudEvent 1.0 in structured JSON. For codec_write.c alone.
 */
#ifndef EVB_CODEC_CLOUD_H
#define EVB_CODEC_CLOUD_H
#include "base/buf.h"
#include "event/event.h"

/* Appends all members after the sequence number, without the last brace. */
void evb_cloud_put_body(struct evb_buf *out, const evbus_event *event);

#endif
