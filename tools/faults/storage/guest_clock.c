// SPDX-License-Identifier: LGPL-2.1-or-later
// Preloaded into User-mode Linux by guest_clock.py: subtracts the nanoseconds in a file from the kernel's clock source.
#define _GNU_SOURCE
#include <dlfcn.h>
#include <fcntl.h>
#include <stdint.h>
#include <sys/mman.h>
#include <time.h>
#include <unistd.h>

#define NSEC_PER_SEC INT64_C(1000000000)

static int (*host_clock)(clockid_t, struct timespec *);
static const volatile int64_t *hidden_nsec;

__attribute__((constructor)) static void load(void) {
    int file = open("/hidden", O_RDONLY);
    host_clock = dlsym(RTLD_NEXT, "clock_gettime");
    hidden_nsec = mmap(NULL, sizeof *hidden_nsec, PROT_READ, MAP_SHARED, file, 0);
    close(file);
}

int clock_gettime(clockid_t id, struct timespec *time) {
    if (id != CLOCK_MONOTONIC)
        return host_clock(id, time);
    int64_t hidden;
    do { // a pause may fall between the two readings
        hidden = *hidden_nsec;
        host_clock(id, time);
    } while (hidden != *hidden_nsec);
    int64_t nsec = time->tv_sec * NSEC_PER_SEC + time->tv_nsec - hidden;
    *time = (struct timespec){nsec / NSEC_PER_SEC, nsec % NSEC_PER_SEC};
    return 0;
}
