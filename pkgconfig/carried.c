/*
 * carried.c - replaces three symbols of the C library in the libevent.a that goes into the wheel
 * and the npm package. carried.mk renames libevent's references to them.
 */
#include <errno.h>
#include <stdint.h>
#include <stdio.h>
#include <sys/random.h>

uint32_t evb_carried_arc4random(void);
void evb_carried_arc4random_buf(void *buffer, size_t length);

/* Debian compiles libevent.a for executables: it cannot reach a variable of another library. */
FILE *evb_carried_stderr;

__attribute__((constructor)) static void copy_stderr(void)
{
    evb_carried_stderr = stderr;
}

/* The originals need glibc 2.36, which Amazon Linux 2023, RHEL 9 and Ubuntu 22.04 do not have. */
void evb_carried_arc4random_buf(void *buffer, size_t length)
{
    for (size_t done = 0; done < length;) {
        ssize_t count = getrandom((char *)buffer + done, length - done, 0);
        if (count > 0)
            done += (size_t)count;
        else if (errno != EINTR)
            return;
    }
}

uint32_t evb_carried_arc4random(void)
{
    uint32_t value = 0;
    evb_carried_arc4random_buf(&value, sizeof value);
    return value;
}
