/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* The twin of client.py for libcpg, with the same arguments and the same output. */

#include <sys/uio.h>

#include <corosync/cpg.h>
#include <err.h>
#include <poll.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#define MEMBERS 3
#define BURST 256 /* messages that are sent between two reads */

static long count;
static double begin; /* of the current second; 0 until all members have joined */
static bool is_under_way;

static double now(clockid_t clock) {
        struct timespec time;

        clock_gettime(clock, &time);
        return time.tv_sec + time.tv_nsec / 1e9;
}

static void report(void) {
        double seconds = now(CLOCK_MONOTONIC) - begin;

        if (begin && seconds >= 1) {
                printf("rate %.0f\n", count / seconds);
                count = 0;
                begin += seconds;
        }
}

static void delivered(cpg_handle_t handle, const struct cpg_name *group, uint32_t node, uint32_t pid,
                      void *data, size_t size) {
        is_under_way = false;
        if (++count % BURST == 0)
                report();
}

static void changed(cpg_handle_t handle, const struct cpg_name *group,
                    const struct cpg_address *members, size_t n_members,
                    const struct cpg_address *left, size_t n_left,
                    const struct cpg_address *joined, size_t n_joined) {
        printf("members %zu %.0f\n", n_members, now(CLOCK_REALTIME) * 1e6);
        if (n_members == MEMBERS && !begin)
                begin = now(CLOCK_MONOTONIC);
}

/* Returns false if flow control has refused the call. */
static bool check(cs_error_t result, const char *what) {
        if (result != CS_OK && result != CS_ERR_TRY_AGAIN)
                errx(EXIT_FAILURE, "cannot %s: error %d", what, result);
        return result == CS_OK;
}

int main(int argc, char **argv) {
        cpg_callbacks_t callbacks = { delivered, changed };
        struct cpg_name group = { 5, "bench" };
        struct pollfd events = { .events = POLLIN };
        cpg_handle_t handle;

        if (argc != 3)
                errx(EXIT_FAILURE, "usage: cpg_client send|ping|listen BYTES");
        bool sends = !strcmp(argv[1], "send"), pings = !strcmp(argv[1], "ping");
        struct iovec message = { calloc(1, atoi(argv[2])), atoi(argv[2]) };

        setlinebuf(stdout);
        while (!check(cpg_initialize(&handle, &callbacks), "connect"))
                poll(NULL, 0, 10);
        while (!check(cpg_join(handle, &group), "join"))
                poll(NULL, 0, 10);
        check(cpg_fd_get(handle, &events.fd), "get the descriptor");

        for (;;) {
                int wanted = !begin ? 0 : sends ? BURST : pings && !is_under_way, sent = 0;

                while (sent < wanted && check(cpg_mcast_joined(handle, CPG_TYPE_AGREED, &message, 1), "send"))
                        sent++;
                is_under_way |= sent > 0;
                if (poll(&events, 1, sent == BURST ? 0 : sent < wanted ? 1 : 100) > 0)
                        check(cpg_dispatch(handle, CS_DISPATCH_ALL), "receive");
                report();
        }
}
