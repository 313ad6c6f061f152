/* The log callback: replacing, clearing from inside, and writes, fork and exit while it is blocked. */

#define _POSIX_C_SOURCE 200809L /* NOLINT(bugprone-reserved-identifier) */

#include <semaphore.h>
#include <stdatomic.h>
#include <sys/wait.h>
#include <unistd.h>

#include "expect.h"

struct handler {
    enum { COUNT, CLEAR, BLOCK } action;
    atomic_int records, releases;
};

static sem_t called;

static void on_record(int level, const char *logger, const char *message, void *user_data)
{
    struct handler *handler = user_data;
    CHECK(handler->releases == 0 && level <= DISTKV_LOG_INFO);
    if (strcmp(logger, "distkv.audit") != 0 || strstr(message, "alice") == NULL) {
        return;
    }
    handler->records++;
    if (handler->action == CLEAR) {
        OK(distkv_log_clear_callback());
    }
    sem_post(&called);
    while (handler->action == BLOCK) {
        pause();
    }
}

static void on_release(void *user_data)
{
    ((struct handler *)user_data)->releases++;
}

/* Sets a handler and waits until it has received an audit record. */
static void deliver_to(struct handler *handler, distkv_client *client)
{
    OK(distkv_log_set_callback(DISTKV_LOG_INFO, on_record, on_release, handler));
    OK(distkv_client_add_user(client, "alice", NULL));
    CHECK(sem_wait(&called) == 0);
}

static void clear(void)
{
    distkv_error_free(distkv_log_clear_callback());
}

static void child(void)
{
    alarm(120);
    OK(distkv_log_clear_callback());
#ifndef __SANITIZE_ADDRESS__ /* Its allocator may be left locked by a fork. */
    static struct handler own;
    distkv_node *node = NULL;
    distkv_client *client = NULL;
    OK(distkv_node_open(NULL, &node));
    OK(distkv_node_client(node, &client));
    deliver_to(&own, client);
    OK(distkv_log_clear_callback());
    CHECK(own.releases == 1);
#endif
    /* Not exit, where valgrind would report the memory of the parent's threads. */
    execlp("true", "true", (char *)NULL);
    _exit(EXIT_FAILURE);
}

static void warns_on_stderr_without_a_callback(void)
{
    distkv_options *options = distkv_options_new();
    distkv_node *node = NULL;
    char line[256] = "";
    FILE *captured = tmpfile();
    int saved = dup(STDERR_FILENO);

    OK(distkv_options_set(options, "secret", "0123456789abcdef0123456789abcdef"));
    OK(distkv_options_set(options, "allow_plaintext", "true"));
    CHECK(captured != NULL && dup2(fileno(captured), STDERR_FILENO) >= 0);
    distkv_error *opened = distkv_node_open(options, &node);
    CHECK(dup2(saved, STDERR_FILENO) >= 0 && close(saved) == 0);
    OK(opened);
    distkv_node_free(node);
    distkv_options_free(options);
    CHECK(fseek(captured, 0, SEEK_SET) == 0 && fgets(line, sizeof line, captured) != NULL);
    CHECK(strstr(line, "allow_plaintext gives full access") != NULL && fclose(captured) == 0);
}

int main(void)
{
    static struct handler first, clearing = {.action = CLEAR}, blocked = {.action = BLOCK};
    distkv_node *node = NULL;
    distkv_client *client = NULL;

    alarm(240);
    warns_on_stderr_without_a_callback();
    CHECK(sem_init(&called, 0, 0) == 0);
    CHECK(atexit(clear) == 0); /* It must not wait for the blocked callback. */
    EXPECT(DISTKV_INVALID_ARGUMENT, "level=`0`",
           distkv_log_set_callback(0, on_record, on_release, &first));
    OK(distkv_node_open(NULL, &node));
    OK(distkv_node_client(node, &client));

    deliver_to(&first, client);
    deliver_to(&clearing, client);
    CHECK(first.records == 1 && first.releases == 1);
    OK(distkv_client_add_user(client, "alice", NULL));
    OK(distkv_log_clear_callback());
    CHECK(clearing.records == 1 && clearing.releases == 1);

    deliver_to(&blocked, client);
    OK(distkv_client_remove_user(client, "alice", NULL));
    OK(distkv_client_put(client, distkv_slice_text("k"), distkv_slice_text("v"), NULL, NULL));
    distkv_client_free(client);
    OK(distkv_node_close(node));
    distkv_node_free(node);

    pid_t pid = fork();
    if (pid == 0) {
        child();
    }
    int status = -1;
    CHECK(pid > 0 && waitpid(pid, &status, 0) == pid && status == 0);
    CHECK(blocked.records == 1);
    return EXIT_SUCCESS;
}
