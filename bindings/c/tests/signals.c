/* A program that blocks a signal after the open can wait for it: no thread of the library takes it. */

#define _POSIX_C_SOURCE 200809L /* NOLINT(bugprone-reserved-identifier) */

#include <signal.h>
#include <unistd.h>

#include "expect.h"

static void ignore(int level, const char *logger, const char *message, void *user_data)
{
    (void)level, (void)logger, (void)message, (void)user_data;
}

int main(void)
{
    distkv_node *node = NULL;
    distkv_client *shared = NULL, *thin = NULL;
    const char *address = NULL;
    distkv_slice key = distkv_slice_text("key");
    OK(distkv_log_set_callback(DISTKV_LOG_INFO, ignore, NULL, NULL));
    OK(distkv_node_open(NULL, &node));
    OK(distkv_node_address(node, &address));
    OK(distkv_client_open(address, NULL, &thin));
    OK(distkv_client_open_shared("data", NULL, &shared));
    OK(distkv_client_put(thin, key, key, NULL, NULL));
    OK(distkv_client_put(shared, key, key, NULL, NULL));

    const int numbers[] = {SIGTERM, SIGINT, SIGHUP, SIGUSR1, SIGALRM};
    for (size_t i = 0; i < sizeof numbers / sizeof *numbers; i++) {
        sigset_t wanted, before;
        int received = 0;
        CHECK(sigemptyset(&wanted) == 0 && sigaddset(&wanted, numbers[i]) == 0);
        CHECK(pthread_sigmask(SIG_BLOCK, &wanted, &before) == 0 && !sigismember(&before, numbers[i]));
        CHECK(kill(getpid(), numbers[i]) == 0);
        OK(distkv_client_put(thin, key, key, NULL, NULL));
        CHECK(sigwait(&wanted, &received) == 0 && received == numbers[i]);
    }
    distkv_client_free(shared);
    distkv_client_free(thin);
    distkv_node_free(node);
    OK(distkv_log_clear_callback());
    return EXIT_SUCCESS;
}
