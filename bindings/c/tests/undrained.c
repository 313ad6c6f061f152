/* An exit with an ephemeral node warns on stderr, unless the node was drained or closed. */

#define _POSIX_C_SOURCE 200809L /* NOLINT(bugprone-reserved-identifier) */

#include "expect.h"

static distkv_node *open_node(const char *join)
{
    distkv_node *node = NULL;
    distkv_options *options = distkv_options_new();
    OK(distkv_options_set_partitions(options, 1));
    if (join != NULL) {
        OK(distkv_options_add_join(options, join));
        OK(distkv_options_set(options, "ephemeral", "true"));
        OK(distkv_options_set(options, "in_memory", "true"));
    }
    OK(distkv_node_open(options, &node));
    distkv_options_free(options);
    return node;
}

static void end(const char *join, const char *ending)
{
    distkv_node *node = open_node(join);
    if (strcmp(ending, "drain") == 0) {
        OK(distkv_node_drain(node));
    } else if (strcmp(ending, "close") == 0) {
        OK(distkv_node_close(node));
    }
    exit(EXIT_SUCCESS);
}

static bool warns(const char *program, const char *ending)
{
    char command[4096], output[4096];
    const char *address = NULL;
    distkv_node *peer = open_node(NULL);
    OK(distkv_node_address(peer, &address));
    snprintf(command, sizeof command, "'%s' %s %s 2>&1", program, address, ending);
    FILE *child = popen(command, "r");
    CHECK(child != NULL);
    output[fread(output, 1, sizeof output - 1, child)] = '\0';
    fputs(output, stderr);
    CHECK(pclose(child) == 0);
    distkv_node_free(peer);
    return strstr(output, "drain") != NULL;
}

int main(int count, char **arguments)
{
    if (count > 2) {
        end(arguments[1], arguments[2]);
    }
    CHECK(warns(arguments[0], "exit"));
    CHECK(!warns(arguments[0], "drain"));
    CHECK(!warns(arguments[0], "close"));
    return EXIT_SUCCESS;
}
