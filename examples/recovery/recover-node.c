/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Prints the cluster's events, and runs a shell command for each fenced node before its units are taken over.
 * It uses only org.synod1(5). The file "cursor" in the working directory has its place among the events.
 *
 *     cc -o recover-node recover-node.c -lsystemd
 *     systemd-run -p Restart=always -p StateDirectory=recover -p WorkingDirectory=/var/lib/recover \
 *             ./recover-node 'logger "cleaning up after $NODE"'
 */

#include <stdbool.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <systemd/sd-bus.h>
#include <unistd.h>

#define RECOVERY "org.synod1", "/org/synod1", "org.synod1.Recovery"
#define SEC UINT64_C(1000000)

struct event {
        const char *kind, *node, *cursor;
        uint64_t index;
};

static sd_bus *bus;
static char cursor[256];

static void fail(const char *what, const char *why) {
        fprintf(stderr, "recover-node: %s: %s\n", what, why);
        exit(EXIT_FAILURE);
}

static int check(int r) {
        if (r < 0)
                fail("sd-bus", strerror(-r));
        return r;
}

/* ReadEvents and AcknowledgeFencing may be repeated, as while the agent or the bus service restarts. */
static sd_bus_message *call(const char *method, const char *text, uint64_t number) {
        for (;;) {
                sd_bus_error error = SD_BUS_ERROR_NULL;
                sd_bus_message *reply;

                if (sd_bus_call_method(bus, RECOVERY, method, &error, &reply, "st", text, number) >= 0)
                        return reply;
                if (!sd_bus_error_has_names(&error, SD_BUS_ERROR_NO_REPLY, SD_BUS_ERROR_TIMEOUT,
                                            "org.synod1.Error.NoAgent", "org.synod1.Error.NoQuorum",
                                            "org.synod1.Error.OutcomeUnknown", "org.synod1.Error.TimedOut"))
                        fail(method, error.message);
                sd_bus_error_free(&error);
                usleep(SEC / 4);
        }
}

static bool read_event(sd_bus_message *m, struct event *e) {
        if (!check(sd_bus_message_enter_container(m, 'a', "{sv}")))
                return false;
        while (check(sd_bus_message_enter_container(m, 'e', "sv"))) {
                const char *key;

                check(sd_bus_message_read(m, "s", &key));
                if (strcmp(key, "kind") == 0)
                        check(sd_bus_message_read(m, "v", "s", &e->kind));
                else if (strcmp(key, "node") == 0)
                        check(sd_bus_message_read(m, "v", "s", &e->node));
                else if (strcmp(key, "cursor") == 0)
                        check(sd_bus_message_read(m, "v", "s", &e->cursor));
                else if (strcmp(key, "index") == 0)
                        check(sd_bus_message_read(m, "v", "t", &e->index));
                else
                        check(sd_bus_message_skip(m, "v"));
                check(sd_bus_message_exit_container(m));
        }
        check(sd_bus_message_exit_container(m));
        return true;
}

/* A database would store the cursor in the same transaction as the result of its recovery. */
static void save_cursor(const char *next) {
        FILE *f = fopen("cursor.new", "we");

        snprintf(cursor, sizeof cursor, "%s", next);
        if (!f || fputs(next, f) < 0 || fflush(f) || fsync(fileno(f)) || fclose(f) || rename("cursor.new", "cursor"))
                fail("cursor", "cannot write this file");
}

static void handle(const struct event *e, const char *command, const char *inhibitor) {
        printf("%s %s\n", e->kind, e->node);
        fflush(stdout);
        /* A gap has no node: the command has to check all of them. */
        if (strcmp(e->kind, "node-fenced") == 0 || strcmp(e->kind, "gap") == 0) {
                setenv("NODE", e->node, true);
                if (system(command) != 0)
                        fail(command, "the command has failed");
        }
        save_cursor(e->cursor);
        /* This fails if the inhibitor has ended with its node. The next process then takes a new one. */
        sd_bus_message_unref(call("AcknowledgeFencing", inhibitor, e->index));
}

int main(int argc, char **argv) {
        sd_bus_error error = SD_BUS_ERROR_NULL;
        sd_bus_message *held;
        const char *inhibitor, *next;
        FILE *f;
        int fd;

        if (argc != 2)
                fail("usage", "recover-node COMMAND");
        check(sd_bus_open_system(&bus));
        if (sd_bus_call_method(bus, RECOVERY, "Inhibit", &error, &held, "sst", "recover-node",
                               "cleans up after a fenced node", 30 * SEC) < 0)
                fail("Inhibit", error.message);
        /* The message owns the descriptor, and is kept until this process ends. */
        check(sd_bus_message_read(held, "hss", &fd, &inhibitor, &next));

        if (!(f = fopen("cursor", "re")))
                save_cursor(next);
        else if (!fgets(cursor, sizeof cursor, f) || fclose(f))
                fail("cursor", "cannot read this file");

        for (;;) {
                sd_bus_message *reply = call("ReadEvents", cursor, 20 * SEC);
                struct event e = {0};

                check(sd_bus_message_enter_container(reply, 'a', "a{sv}"));
                while (read_event(reply, &e))
                        handle(&e, argv[1], inhibitor);
                check(sd_bus_message_exit_container(reply));
                check(sd_bus_message_read(reply, "s", &next));
                save_cursor(next);
                sd_bus_message_unref(reply);
        }
}
