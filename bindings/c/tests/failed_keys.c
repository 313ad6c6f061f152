/* A multi-key call that has failed for all its keys returns an error, also by partition. */

#include "expect.h"

static void check_failed(distkv_error *error, distkv_answers *const *answers)
{
    CHECK(error != NULL && distkv_error_retryable(error) && *answers == NULL);
    distkv_error_free(error);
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
    distkv_answers_free(answers);

    distkv_node_free(node);
    distkv_options *options = distkv_options_new();
    OK(distkv_options_set_timeout_ms(options, 200));
    distkv_batch *batch = distkv_batch_new();
    OK(distkv_batch_delete(batch, keys[0]));
    for (int by_partition = 0; by_partition < 2; by_partition++) {
        OK(distkv_options_set_by_partition(options, by_partition));
        check_failed(distkv_client_put_many(client, keys, keys, 2, options, &answers), &answers);
        check_failed(distkv_client_batch(client, batch, options, &answers), &answers);
        check_failed(distkv_client_get_many(client, keys, 2, options, &answers), &answers);
    }
    distkv_batch_free(batch);
    distkv_options_free(options);
    distkv_client_free(client);
    return EXIT_SUCCESS;
}
