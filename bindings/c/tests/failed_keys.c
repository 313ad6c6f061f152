/* A multi-key write that fails for its keys fails the check, and warns if nothing asks for the errors. */

#define _POSIX_C_SOURCE 200809L /* NOLINT(bugprone-reserved-identifier) */

#include <unistd.h>

#include "expect.h"

/* Frees the answers, and returns whether that wrote a warning to stderr. */
static bool warns_on_free(distkv_answers *answers)
{
    char output[1024];
    FILE *file = tmpfile();
    int saved = dup(STDERR_FILENO);
    CHECK(file != NULL && saved >= 0 && dup2(fileno(file), STDERR_FILENO) >= 0);
    distkv_answers_free(answers);
    CHECK(dup2(saved, STDERR_FILENO) >= 0 && close(saved) == 0);
    rewind(file);
    output[fread(output, 1, sizeof output - 1, file)] = '\0';
    CHECK(fclose(file) == 0);
    return strstr(output, "distkv_answers_check") != NULL;
}

int main(void)
{
    distkv_node *node = NULL;
    distkv_client *client = NULL;
    distkv_answers *answers = NULL;
    const char *address = NULL;
    distkv_slice keys[] = {distkv_slice_text("a"), distkv_slice_text("b")};
    OK(distkv_node_open(NULL, &node));
    OK(distkv_node_address(node, &address));
    OK(distkv_client_open(address, NULL, &client));
    OK(distkv_client_put_many(client, keys, keys, 2, NULL, &answers));
    OK(distkv_answers_check(answers));
    CHECK(!warns_on_free(answers));

    distkv_node_free(node);
    distkv_options *options = distkv_options_new();
    OK(distkv_options_set_timeout_ms(options, 200));
    OK(distkv_client_put_many(client, keys, keys, 2, options, &answers));
    distkv_error *error = distkv_answers_check(answers);
    CHECK(distkv_error_retryable(error));
    distkv_error_free(error);
    CHECK(!warns_on_free(answers));

    distkv_batch *batch = distkv_batch_new();
    OK(distkv_batch_delete(batch, keys[0]));
    OK(distkv_client_batch(client, batch, options, &answers));
    CHECK(warns_on_free(answers));
    distkv_batch_free(batch);
    distkv_options_free(options);
    distkv_client_free(client);
    return EXIT_SUCCESS;
}
