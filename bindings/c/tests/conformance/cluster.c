/* The verbs for nodes and clients. */

#include <stdio.h>
#include <string.h>

#include "runner.h"

void close_client(struct call *call)
{
    if (ready(call)) {
        call->error = distkv_client_close(call->client);
    }
}

typedef distkv_error *tell(const distkv_node *node, const char **text);

static void told(struct call *call, tell *tell)
{
    const char *text;
    if (ready(call)) {
        call->error = tell(call->node, &text);
        call->value = text != NULL ? cJSON_CreateString(text) : NULL;
    }
}

void node_id(struct call *call)
{
    told(call, distkv_node_id);
}

void node_cluster(struct call *call)
{
    told(call, distkv_node_cluster);
}

void node_address(struct call *call)
{
    told(call, distkv_node_address);
}

void node_client(struct call *call)
{
    const char *address;
    if (!ready(call)) {
        return;
    }
    if (!call->thin) {
        call->error = distkv_node_client(call->node, &call->new_client);
        return;
    }
    call->error = distkv_node_address(call->node, &address);
    if (call->error == NULL) {
        call->error = distkv_client_open(address, NULL, &call->new_client);
    }
}

void node_drain(struct call *call)
{
    if (ready(call)) {
        call->error = distkv_node_drain(call->node);
    }
}

void node_leave(struct call *call)
{
    if (ready(call)) {
        call->error = distkv_node_leave(call->node, 0);
    }
}

void node_departed(struct call *call)
{
    bool departed;
    if (ready(call)) {
        call->error = distkv_node_wait_departed(call->node, 0, &departed);
        call->value = cJSON_CreateBool(departed);
    }
}

void close_node(struct call *call)
{
    if (ready(call)) {
        call->error = distkv_node_close(call->node);
    }
}

void open_node(struct call *call)
{
    const cJSON *join = argument(call, "join"), *address;
    cJSON_ArrayForEach(address, join) {
        if (call->error == NULL) {
            call->error = distkv_options_add_join(call->options, cJSON_GetStringValue(address));
        }
    }
    if (ready(call)) {
        call->error = distkv_node_open(call->options, &call->new_node);
    }
}

void connect_client(struct call *call)
{
    const char *endpoints = text(call, "endpoints");
    if (ready(call)) {
        call->error = distkv_client_open(endpoints, call->options, &call->new_client);
    }
}

void write_file(struct call *call)
{
    const char *directory = text(call, "directory"), *name = text(call, "name");
    distkv_slice content = bytes(call, "content");
    char path[200];
    snprintf(path, sizeof path, "%s/%s", directory, name);
    FILE *file = ready(call) ? fopen(path, "w") : NULL;
    if (file == NULL || fwrite(content.data, 1, content.len, file) != content.len) {
        impossible(call, "there is no writing to", path);
    }
    if (file != NULL) {
        fclose(file);
    }
}
