/* Increments a counter in a store, then in a forked child, and exits with the store open. Prints each value. */
#define _POSIX_C_SOURCE 200809L /* NOLINT: the standard's own name */
#include <distkv.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/wait.h>
#include <unistd.h>

static void check(distkv_error *error)
{
    if (error != NULL) {
        puts(distkv_error_message(error));
        exit(EXIT_FAILURE);
    }
}

static distkv_node *visit(const char *directory)
{
    distkv_node *node = NULL;
    distkv_client *client = NULL;
    distkv_options *options = distkv_options_new();
    distkv_options_set_data_dir(options, directory);
    check(distkv_node_open(options, &node));
    distkv_options_free(options);
    check(distkv_node_client(node, &client));
    int64_t visits = 0;
    check(distkv_client_increment(client, distkv_slice_text("visits"), 1, NULL, &visits));
    dprintf(STDOUT_FILENO, "%d\n", (int)visits);
    distkv_client_free(client);
    return node;
}

int main(int argc, char **argv)
{
    const char *directory = argv[argc - 1];
    distkv_node_free(visit(directory));
    if (fork() == 0) {
        distkv_node_free(visit(directory));
        return EXIT_SUCCESS;
    }
    int status = -1;
    wait(&status);
    visit(directory);
    return status != 0;
}
