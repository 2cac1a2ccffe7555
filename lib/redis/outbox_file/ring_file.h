/*
 * ring_file.h - the system calls of the outbox file. It is read and written, never mapped: with a
 * mapping, a truncated file or a full disk raises SIGBUS in the host. Functions return 0 or a
 * negative error whose message names the file.
 */
#ifndef EVB_REDIS_RING_FILE_H
#define EVB_REDIS_RING_FILE_H
#include <stddef.h>
#include <stdint.h>

struct evb_file {
    char *path; /* owned; NULL: closed */
    int fd;
    bool is_new; /* evb_file_open() has created it */
    bool is_released;
};

/* Opens a regular file. evb_file_close() must be called whatever the result. */
int evb_file_open(struct evb_file *file, const char *path, bool create);
void evb_file_close(struct evb_file *file);     /* zeroed memory is fine */
int evb_file_lock(const struct evb_file *file); /* EVBUS_EINVAL: another bus holds the lock */
void evb_file_release(struct evb_file *file);   /* unlocks it; writing then fails */

int evb_file_length(const struct evb_file *file, uint64_t *length);
/* Bytes past the end of the file read as zeros. */
int evb_file_read(const struct evb_file *file, void *bytes, size_t length, uint64_t at);
/* EVBUS_EFULL: the disk is full. */
int evb_file_write(const struct evb_file *file, const void *bytes, size_t length, uint64_t at);
int evb_file_truncate(const struct evb_file *file, uint64_t length);
/* Reserves disk space for the first `length` bytes, and keeps their contents. */
int evb_file_allocate(const struct evb_file *file, uint64_t length);
int evb_file_make_private(const struct evb_file *file); /* mode 0600 */
/* Gives a file that root has created to the owner of `directory`, who could not send it otherwise.
 * The file stays root's if that fails, or if root could then no longer open it. */
void evb_file_inherit_owner(const struct evb_file *file, const char *directory);
int evb_file_sync(const struct evb_file *file);
int evb_file_sync_directory(const struct evb_file *file);

int evb_file_refuse(const struct evb_file *file, const char *why); /* EVBUS_EINVAL */

#endif
