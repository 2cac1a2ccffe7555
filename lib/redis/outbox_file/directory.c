/* directory.c - lists and examines the files in a directory of outboxes. One thread at a time. */
#include "redis/outbox_file/directory.h"
#include "base/alloc.h"
#include "base/err.h"
#include "redis/outbox_file/ring.h"
#include <dirent.h>
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

enum { TIMESTAMP_STEP_S = 2 }; /* two changes this close together may have the same st_ctime */

static const char stem[] = "outbox-";

static int fail_to_list(const char *path)
{
    int error = errno;
    return evb_fail(EVBUS_ESYS, "outbox.file: %s: cannot read the directory: %s%s", path,
                    evb_errno_text(error), error == ENOENT ? "; create it first" : "");
}

/* -1: it is not the name of an outbox file. */
static int number_of(const char *name)
{
    if (strncmp(name, stem, strlen(stem)) != 0)
        return -1;

    char *end;
    long number = strtol(name + strlen(stem), &end, 10);
    return !*end && number >= 0 && number < EVB_DIRECTORY_FILES_MAX ? (int)number : -1;
}

static int64_t backlog_of(const struct evb_ring *ring)
{
    return (int64_t)(ring->pending - ring->scan.acked);
}

static enum evb_file_state state_of(const struct evb_ring *ring)
{
    if (ring->length == 0)
        return EVB_FILE_EMPTY;
    if (backlog_of(ring) > 0)
        return EVB_FILE_BACKLOG;

    bool is_damaged = ring->scan.damaged || ring->length < EVB_RING_START + ring->header.room;
    return is_damaged || ring->scan.acked ? EVB_FILE_RESIDUE : EVB_FILE_FINISHED;
}

/* Reads a locked file, unless it is unchanged: an orphan may wait through a long outage. */
static int read_file(struct evb_directory_file *file, struct evb_ring *ring, uint64_t room)
{
    struct stat facts;
    bool is_old =
        fstat(ring->file.fd, &facts) == 0 && facts.st_ctime < time(NULL) - TIMESTAMP_STEP_S;
    if (is_old && file->changed && file->changed == facts.st_ctime)
        return 0;

    int error = evb_ring_read(ring, room);
    file->state = error ? EVB_FILE_UNUSABLE : state_of(ring);
    file->backlog = error ? 0 : backlog_of(ring);

    bool is_lasting = !error || error == EVBUS_EINVAL;
    file->changed = is_old && is_lasting ? facts.st_ctime : 0;
    file->is_reported = file->is_reported && error;
    return error;
}

static enum evb_file_state examine(struct evb_directory *directory, int number, bool reclaims)
{
    struct evb_directory_file *file = &directory->files[number];
    char path[EVB_DIRECTORY_PATH];
    struct stat facts;
    if (file->state == EVB_FILE_OWN)
        return file->state;
    if (lstat(evb_directory_path(directory, number, path), &facts) != 0 && errno == ENOENT) {
        *file = (struct evb_directory_file){.state = EVB_FILE_EMPTY};
        return file->state;
    }

    if (reclaims && file->state == EVB_FILE_FINISHED)
        file->changed = 0; /* a file is truncated only after it was read under the same lock */

    struct evb_ring ring;
    int result = evb_ring_open_locked(&ring, path);
    if (result == 0)
        result = read_file(file, &ring, directory->room);
    else
        *file = (struct evb_directory_file){result < 0 ? EVB_FILE_UNUSABLE : EVB_FILE_LOCKED,
                                            .is_reported = file->is_reported,
                                            .retry_at_ms = file->retry_at_ms};
    if (reclaims && file->state == EVB_FILE_FINISHED && evb_file_truncate(&ring.file, 0) == 0)
        file->state = EVB_FILE_EMPTY;
    evb_ring_close(&ring);

    if (result < 0 && !file->is_reported) {
        file->is_reported = true;
        evb_log(directory->log, EVB_LOG_GAP, "%s. This bus skips the file, and leaves it unchanged",
                evbus_last_error());
    }
    return file->state;
}

bool evb_path_is_directory(const char *path)
{
    struct stat facts;
    if (stat(path, &facts) == 0)
        return S_ISDIR(facts.st_mode);
    return path[0] && path[strlen(path) - 1] == '/';
}

struct evb_directory *evb_directory_new(const char *path, uint64_t room, struct evb_log *log)
{
    struct evb_directory *directory = evb_calloc(1, sizeof *directory);
    if (!directory) {
        evb_fail_memory();
        return NULL;
    }

    directory->room = evb_ring_round_room(room);
    directory->log = log;
    int error =
        realpath(path, directory->path) ? evb_directory_list(directory) : fail_to_list(path);
    if (!error)
        return directory;

    evb_free(directory);
    return NULL;
}

int evb_directory_list(struct evb_directory *directory)
{
    DIR *list = opendir(directory->path);
    if (!list)
        return fail_to_list(directory->path);

    for (const struct dirent *entry; (entry = readdir(list));) {
        int number = number_of(entry->d_name);
        if (number >= directory->count)
            directory->count = number + 1;
    }
    closedir(list);
    return 0;
}

const char *evb_directory_path(const struct evb_directory *directory, int number,
                               char out[EVB_DIRECTORY_PATH])
{
    snprintf(out, EVB_DIRECTORY_PATH, "%s/%s%d", directory->path, stem, number);
    return out;
}

enum evb_file_state evb_directory_examine(struct evb_directory *directory, int number)
{
    return examine(directory, number, false);
}

enum evb_file_state evb_directory_reclaim(struct evb_directory *directory, int number)
{
    return examine(directory, number, true);
}

int64_t evb_directory_estimate(const struct evb_directory *directory, int number)
{
    const struct evb_directory_file *file = &directory->files[number];
    char path[EVB_DIRECTORY_PATH];
    struct evb_ring ring;
    struct stat facts;
    int64_t backlog = 0;
    if (file->state == EVB_FILE_OWN)
        return 0;

    if (evb_ring_open(&ring, evb_directory_path(directory, number, path), false) == 0 &&
        evb_file_lock(&ring.file) == 0) {
        bool is_known = fstat(ring.file.fd, &facts) == 0 && file->changed == facts.st_ctime;
        backlog = is_known ? file->backlog : (int64_t)ring.header.pending;
    }
    evb_ring_close(&ring);
    return backlog;
}

size_t evb_directory_peek(const char *path)
{
    struct evb_directory *directory = evb_directory_new(path, 0, NULL);
    char file[EVB_DIRECTORY_PATH];
    size_t events = 0;
    for (int i = 0; directory && i < directory->count; i++)
        events += evb_ring_peek(evb_directory_path(directory, i, file));

    evb_free(directory);
    return events;
}
