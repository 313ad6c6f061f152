/* The results of the generated calls. */

#include "runner.h"

void take_nothing(struct call *call)
{
    call->error = distkv_future_error(call->future);
}

void keep_existed(struct call *call, bool result)
{
    call->value = call->error ? NULL : cJSON_CreateBool(result);
}

void take_existed(struct call *call)
{
    bool result;
    call->error = distkv_future_get_existed(call->future, &result);
    keep_existed(call, result);
}

void keep_integer(struct call *call, int64_t result)
{
    call->value = cJSON_CreateNumber((double)result);
}

void take_integer(struct call *call)
{
    int64_t result;
    call->error = distkv_future_get_integer(call->future, &result);
    keep_integer(call, result);
}

void keep_count(struct call *call, uint64_t result)
{
    call->value = cJSON_CreateNumber((double)result);
}

void take_count(struct call *call)
{
    uint64_t result;
    call->error = distkv_future_get_count(call->future, &result);
    keep_count(call, result);
}

void keep_text(struct call *call, distkv_bytes *result)
{
    call->value = shown(distkv_bytes_data(result), distkv_bytes_len(result));
    distkv_bytes_free(result);
}

void take_text(struct call *call)
{
    distkv_bytes *result;
    call->error = distkv_future_get_text(call->future, &result);
    keep_text(call, result);
}

void keep_json(struct call *call, distkv_bytes *result)
{
    call->value = cJSON_ParseWithLength((const char *)distkv_bytes_data(result), distkv_bytes_len(result));
    distkv_bytes_free(result);
}

void take_json(struct call *call)
{
    distkv_bytes *result;
    call->error = distkv_future_get_json(call->future, &result);
    keep_json(call, result);
}
