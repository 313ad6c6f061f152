/* Does the work of rollout_work.py. It handles no signal, and never closes the store. */

#include <distkv.h>
#include <stdio.h>
#include <stdlib.h>
#include <time.h>
#include <unistd.h>

static void print(int level, const char *logger, const char *message, void *stream) {
    fprintf(stream, "%lld %d %s %s\n", (long long)time(NULL), level, logger, message);
}

static bool succeeded(distkv_error *error) {
    if (!error) {
        return true;
    }
    print(DISTKV_LOG_ERROR, "shop", distkv_error_message(error), stderr);
    distkv_error_free(error);
    return false;
}

int main(void) {
    fprintf(stderr, "library %s\n", distkv_version());
    const char *host = getenv("POD_IP");
    const char *path = getenv("JOURNAL");
    distkv_client *client = NULL;
    if (!host || !path || !succeeded(distkv_log_set_callback(DISTKV_LOG_INFO, print, NULL, stderr)) ||
        !succeeded(distkv_client_open(getenv("STORE_URL"), NULL, &client))) {
        return EXIT_FAILURE;
    }
    FILE *journal = fopen(path, "a");
    if (!journal) {
        perror(path);
        return EXIT_FAILURE;
    }
    for (unsigned number = 0;; number++) {
        char key[64];
        snprintf(key, sizeof key, "/busy/%s/%u", host, number);
        distkv_slice text = distkv_slice_text(key);
        fprintf(journal, "%s %s\n", succeeded(distkv_client_put(client, text, text, NULL, NULL)) ? "ok" : "failed", key);
        fflush(journal);
        sleep(1);
    }
}
