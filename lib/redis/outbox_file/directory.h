/*
 * directory.h - a directory as outbox.file. Each bus locks one of the files outbox-0, outbox-1, and
 * so on. A file that no bus has locked is an orphan. One thread at a time.
 *
 * Files are never removed or renamed: a bus that has opened one and is about to lock it would write
 * its events where no other process can find them.
 */
#ifndef EVB_REDIS_DIRECTORY_H
#define EVB_REDIS_DIRECTORY_H
#include "base/log.h"
#include <limits.h>
#include <time.h>

enum { EVB_DIRECTORY_FILES_MAX = 4096, EVB_DIRECTORY_PATH = PATH_MAX + 32 };

enum evb_file_state {
    EVB_FILE_EMPTY,    /* or it does not exist */
    EVB_FILE_FINISHED, /* it has nothing to send, but still takes disk space */
    EVB_FILE_RESIDUE,  /* it has only a failover window, or damaged records to report */
    EVB_FILE_BACKLOG,
    EVB_FILE_LOCKED,
    EVB_FILE_OWN, /* the bus's own file, which is never examined */
    EVB_FILE_UNUSABLE
};

struct evb_directory_file { /* as of its last examination */
    enum evb_file_state state;
    int64_t backlog;  /* events */
    time_t changed;   /* the result holds while this is the file's st_ctime; 0: read it again */
    bool is_reported; /* as unusable */

    int64_t retry_at_ms; /* monotonic: until then, this bus leaves the file to other processes */
};

struct evb_directory {
    /* fixed after init */
    char path[PATH_MAX]; /* absolute, because the program may call chdir() */
    uint64_t room;       /* of a new ring */
    struct evb_log *log; /* borrowed */

    int count; /* the highest number that was ever listed, plus 1 */
    struct evb_directory_file files[EVB_DIRECTORY_FILES_MAX];
};

/* Whether `path` is a directory, or ends with a slash. */
bool evb_path_is_directory(const char *path);
/* Lists the directory. Release the result with evb_free(). NULL: see evbus_last_error(). */
[[nodiscard]] struct evb_directory *evb_directory_new(const char *path, uint64_t room,
                                                      struct evb_log *log);
/* Updates `count`. 0, or EVBUS_ESYS. */
int evb_directory_list(struct evb_directory *directory);
/* Writes the path of a file to `out`, and returns that. */
const char *evb_directory_path(const struct evb_directory *directory, int number,
                               char out[EVB_DIRECTORY_PATH]);
/* Locks the file briefly, and updates its entry in `files`. An unusable file is logged once. */
enum evb_file_state evb_directory_examine(struct evb_directory *directory, int number);
/* The same, but a finished file is truncated, which frees its disk space. */
enum evb_file_state evb_directory_reclaim(struct evb_directory *directory, int number);
/* The backlog of an unlocked file, without reading its records: as last examined if the file is
 * unchanged, or else as of the last checkpoint in its header. */
int64_t evb_directory_estimate(const struct evb_directory *directory, int number);
/* evb_ring_peek() for all files of the directory at `path`. */
size_t evb_directory_peek(const char *path);

#endif
