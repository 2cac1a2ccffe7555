/*
 * password_file.h - reads redis.password.file, and keeps its last good contents. The first read is
 * on the thread that opens the bus, and the others are on the loop.
 */
#ifndef EVB_REDIS_PASSWORD_FILE_H
#define EVB_REDIS_PASSWORD_FILE_H
#include <stdint.h>

enum { EVB_PASSWORD_MOST = 65536 }; /* bytes; also limits the file */

struct evb_password_file { /* starts zeroed */
    char *trimmed;         /* owned: without trailing blank lines; NULL: never read */
    char *whole;           /* owned: without only the last line break */
    bool uses_whole;
    int64_t whole_at_ms; /* monotonic: `whole` is not tried again before this */
    bool is_pipe;
};

/* 1: the password is new; 0: unchanged. After EVBUS_ESYS or EVBUS_ENOMEM, the previous one stays.
 * The first call waits a bounded time for the writer of a pipe. */
int evb_password_file_read(struct evb_password_file *file, const char *path);
const char *evb_password_file_text(const struct evb_password_file *file); /* "": never read */
/* Redis has refused the text. True: the blank lines may belong to the password, so the text now
 * has them. That happens at most once in `pause_ms`. */
bool evb_password_file_refused(struct evb_password_file *file, int64_t pause_ms);
void evb_password_file_fini(struct evb_password_file *file); /* wipes */

#endif
