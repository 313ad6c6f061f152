/* The worker's arguments, its stop from a signal handler, and what it prints. */

#define _XOPEN_SOURCE 700 /* NOLINT(bugprone-reserved-identifier): POSIX defines it */

#include <signal.h>
#include <time.h>
#include <unistd.h>

#include "expect.h"

static distkv_worker *worker;
static distkv_client *client;
static distkv_slice mail;

static void on_term(int number)
{
    (void)number;
    distkv_worker_stop(worker);
}

static distkv_error *never(const distkv_job *job, void *data)
{
    (void)job, (void)data;
    abort();
}

static distkv_error *terminate_and_hang(const distkv_job *job, void *lost)
{
    CHECK(same(distkv_job_queue(job), "mail") && kill(getpid(), SIGTERM) == 0);
    return distkv_job_wait_lost(job, 60000, lost);
}

static distkv_error *stop_and_fail(const distkv_job *job, void *attempts)
{
    *(uint32_t *)attempts = distkv_job_attempts(job);
    distkv_worker_stop(worker);
    return distkv_error_new(-1, "no\nserver");
}

static void bad_arguments(void)
{
    NULL_NAMED("worker", distkv_worker_run(NULL, client, &mail, 1, NULL, never, NULL));
    NULL_NAMED("client", distkv_worker_run(worker, NULL, &mail, 1, NULL, never, NULL));
    NULL_NAMED("queues", distkv_worker_run(worker, client, NULL, 1, NULL, never, NULL));
    NULL_NAMED("handler", distkv_worker_run(worker, client, &mail, 1, NULL, NULL, NULL));
    EXPECT(DISTKV_INVALID_ARGUMENT, "1 to 64", distkv_worker_run(worker, client, NULL, 0, NULL, never, NULL));
    EXPECT(DISTKV_TOO_LARGE, "queues", distkv_worker_run(worker, client, &mail, SIZE_MAX, NULL, never, NULL));
    NULL_NAMED("values", distkv_client_enqueue_many(client, mail, NULL, 1, 0, NULL, NULL));
    NULL_NAMED("job", distkv_job_release(NULL));
    NULL_NAMED("job", distkv_job_fail(NULL, "error"));
    CHECK(distkv_job_queue(NULL).len == 0);
    distkv_worker_stop(NULL);
    distkv_worker_stop_now(NULL);
    distkv_worker_free(NULL);
}

static void sigterm_releases_the_job(void)
{
    struct sigaction action = {.sa_handler = on_term};
    CHECK(sigaction(SIGTERM, &action, NULL) == 0);
    distkv_options *options = distkv_options_new();
    OK(distkv_options_set_stop_timeout_ms(options, 10));
    bool lost = false;
    OK(distkv_worker_run(worker, client, &mail, 1, options, terminate_and_hang, &lost));
    CHECK(lost);
    distkv_options_free(options);
    /* The stop is permanent. */
    OK(distkv_worker_run(worker, client, &mail, 1, NULL, never, NULL));
}

static void a_failure_is_printed_once(void)
{
    FILE *printed = tmpfile();
    int saved = dup(STDERR_FILENO);
    CHECK(printed != NULL && saved >= 0 && dup2(fileno(printed), STDERR_FILENO) >= 0);
    uint32_t attempts = 0;
    distkv_error *error = distkv_worker_run(worker, client, &mail, 1, NULL, stop_and_fail, &attempts);
    /* A thread of the library writes the warning. */
    char text[4096] = "";
    for (int tries = 0; tries < 6000 && strstr(text, "server") == NULL; tries++) {
        nanosleep(&(struct timespec){.tv_nsec = 10000000}, NULL);
        CHECK(pread(fileno(printed), text, sizeof text - 1, 0) >= 0);
    }
    CHECK(dup2(saved, STDERR_FILENO) >= 0 && close(saved) == 0);
    OK(error);
    CHECK(attempts == 1); /* the earlier runs used none */
    CHECK(pread(fileno(printed), text, sizeof text - 1, 0) > 0 && fclose(printed) == 0);
    const char *found = strstr(text, "no\\nserver");
    CHECK(found != NULL && strstr(found + 1, "no\\nserver") == NULL);
}

int main(void)
{
    distkv_node *node;
    OK(distkv_node_open(NULL, &node));
    OK(distkv_node_client(node, &client));
    mail = distkv_slice_text("mail");
    OK(distkv_client_enqueue(client, mail, distkv_slice_text("hello"), 0, NULL, NULL));

    worker = distkv_worker_new();
    bad_arguments();
    sigterm_releases_the_job();
    distkv_worker_free(worker);

    worker = distkv_worker_new();
    a_failure_is_printed_once();
    distkv_worker_free(worker);

    distkv_client_free(client);
    distkv_node_free(node);
}
