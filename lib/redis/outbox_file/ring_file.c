/* ring_file.c - the system calls of the outbox file. Any thread. */
#include "redis/outbox_file/ring_file.h"
#include "base/alloc.h"
#include "base/err.h"
#include "base/fork.h"
#include "base/platform.h"
#include <errno.h>
#include <evbus.h>
#include <fcntl.h>
#include <limits.h>
#include <stdlib.h>
#include <string.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <unistd.h>

enum { OPEN_FLAGS = O_RDWR | O_CLOEXEC | O_NOCTTY };

static int fail_as(int code, const struct evb_file *file, const char *action, int error)
{
    return evb_fail(code, "outbox.file: %s: cannot %s: %s", file->path, action,
                    evb_errno_text(error));
}

static int fail(const struct evb_file *file, const char *action, int error)
{
    return fail_as(EVBUS_ESYS, file, action, error);
}

static int fail_to_store(const struct evb_file *file, const char *action, int error)
{
    return fail_as(error == ENOSPC || error == EDQUOT ? EVBUS_EFULL : EVBUS_ESYS, file, action,
                   error);
}

int evb_file_open(struct evb_file *file, const char *path, bool create)
{
    struct stat facts;
    *file = (struct evb_file){.path = evb_strdup(path), .fd = -1};
    if (!file->path)
        return evb_fail_memory();

    if (create)
        file->fd = open(path, OPEN_FLAGS | O_CREAT | O_EXCL, 0600);
    file->is_new = file->fd >= 0;
    if (!file->is_new) /* with O_CREAT, this creates the target of a symbolic link */
        file->fd = open(path, OPEN_FLAGS | (create ? O_CREAT : 0), 0600);
    if (file->fd < 0)
        return fail(file, "open it", errno);
    evb_fork_own(file->fd, false); /* a child would keep the lock */
    if (fstat(file->fd, &facts) != 0)
        return fail(file, "open it", errno);
    return S_ISREG(facts.st_mode) ? 0 : evb_file_refuse(file, "it is not a regular file");
}

void evb_file_close(struct evb_file *file)
{
    if (file->path && file->fd >= 0) {
        flock(file->fd, LOCK_UN); /* a concurrent fork() may have copied the descriptor */
        evb_fork_disown(file->fd);
        close(file->fd);
    }
    evb_free(file->path);
    *file = (struct evb_file){.fd = -1};
}

int evb_file_lock(const struct evb_file *file)
{
    if (flock(file->fd, LOCK_EX | LOCK_NB) == 0)
        return 0;
    if (errno != EWOULDBLOCK)
        return fail(file, "lock it", errno);
    return evb_file_refuse(file, "another bus is using it; give each service its own path, and "
                                 "name a directory for the processes of one service");
}

void evb_file_release(struct evb_file *file)
{
    file->is_released = true;
    flock(file->fd, LOCK_UN);
}

int evb_file_length(const struct evb_file *file, uint64_t *length)
{
    struct stat facts;
    if (fstat(file->fd, &facts) != 0)
        return fail(file, "get its size", errno);
    *length = (uint64_t)facts.st_size;
    return 0;
}

int evb_file_read(const struct evb_file *file, void *bytes, size_t length, uint64_t at)
{
    size_t done = 0;
    while (done < length) {
        ssize_t got = pread(file->fd, (char *)bytes + done, length - done, (off_t)(at + done));
        if (got == 0)
            break;
        if (got < 0 && errno != EINTR)
            return fail(file, "read it", errno);
        done += got > 0 ? (size_t)got : 0;
    }
    memset((char *)bytes + done, 0, length - done);
    return 0;
}

int evb_file_write(const struct evb_file *file, const void *bytes, size_t length, uint64_t at)
{
    if (file->is_released)
        return evb_fail(EVBUS_ECLOSED, "outbox.file: %s: the bus is closed", file->path);
    for (size_t done = 0; done < length;) {
        ssize_t put =
            pwrite(file->fd, (const char *)bytes + done, length - done, (off_t)(at + done));
        int error = put == 0 ? ENOSPC : errno;
        if (put > 0)
            done += (size_t)put;
        else if (error != EINTR)
            return fail_to_store(file, "write to it", error);
    }
    return 0;
}

int evb_file_truncate(const struct evb_file *file, uint64_t length)
{
    return ftruncate(file->fd, (off_t)length) == 0 ? 0 : fail(file, "resize it", errno);
}

int evb_file_allocate(const struct evb_file *file, uint64_t length)
{
    int error =
        (uint64_t)(off_t)length == length ? evb_platform_allocate(file->fd, (off_t)length) : EFBIG;
    return error ? fail(file, "reserve disk space for outbox.bytes", error) : 0;
}

int evb_file_make_private(const struct evb_file *file)
{
    struct stat facts;
    if (fstat(file->fd, &facts) == 0 && (facts.st_mode & 07777) == 0600)
        return 0;
    return fchmod(file->fd, 0600) == 0 ? 0 : fail(file, "set its mode to 0600", errno);
}

/* Only a new file changes its owner, because the directory's owner can link a name to any file. */
void evb_file_inherit_owner(const struct evb_file *file, const char *directory)
{
    struct stat wanted, before;
    if (!file->is_new || geteuid() != 0 || stat(directory, &wanted) != 0 || wanted.st_uid == 0)
        return;
    if (fstat(file->fd, &before) != 0 || fchown(file->fd, wanted.st_uid, wanted.st_gid) != 0)
        return;

    /* Without CAP_DAC_OVERRIDE, root has just locked itself out. */
    int reopened = open(file->path, OPEN_FLAGS | O_NOFOLLOW | O_NONBLOCK);
    if (reopened >= 0)
        close(reopened);
    else
        (void)!fchown(file->fd, before.st_uid, before.st_gid);
}

int evb_file_sync(const struct evb_file *file)
{
    int error = evb_platform_sync_data(file->fd);
    return error ? fail_to_store(file, "sync it", error) : 0;
}

int evb_file_sync_directory(const struct evb_file *file)
{
    char directory[PATH_MAX];
    if (!realpath(file->path, directory)) /* the path may be a symbolic link */
        return fail(file, "find its directory", errno);
    strrchr(directory, '/')[1] = '\0';
    int fd = open(directory, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (fd < 0)
        return fail(file, "open its directory", errno);
    int error = evb_platform_sync_directory(fd);
    close(fd);
    /* EINVAL: this file system has no such operation. */
    return error && error != EINVAL ? fail(file, "sync its directory", error) : 0;
}

int evb_file_refuse(const struct evb_file *file, const char *why)
{
    return evb_fail(EVBUS_EINVAL, "outbox.file: %s: %s", file->path, why);
}
