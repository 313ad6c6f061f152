// What bindings/uniffi/src/direct/ exports; it says what each function does.
#pragma once

#include <stdint.h>

#pragma clang assume_nonnull begin

// The version of what is declared here, to be compared with that of the library.
#define DISTKV_DIRECT_VERSION 1
int64_t distkv_direct_version(void);

typedef struct distkv_direct distkv_direct;

typedef struct distkv_direct_result {
    int64_t code;
    int64_t revision;
    int64_t consistency;
    const uint8_t *_Nullable bytes;
    int64_t length;
} distkv_direct_result;

typedef struct distkv_direct_options {
    int64_t flags;
    int64_t timeout_ms;
    int64_t if_revision;
    int64_t ttl_ms;
    int64_t lease;
} distkv_direct_options;

distkv_direct *distkv_direct_put(int64_t client, const void *_Nullable key, int64_t key_length, const void *_Nullable value,
                                 int64_t value_length, const distkv_direct_options *options, distkv_direct_result *answer);
distkv_direct *distkv_direct_get(int64_t client, const void *_Nullable key, int64_t length, int64_t timeout_ms,
                                 int64_t consistency, int64_t nearest, distkv_direct_result *answer);
void distkv_direct_wait(const distkv_direct *call, void (*callback)(uint64_t, int8_t), uint64_t context);
void distkv_direct_answer(const distkv_direct *call, distkv_direct_result *answer);
void distkv_direct_cancel(const distkv_direct *call);
void distkv_direct_end(distkv_direct *call);

#pragma clang assume_nonnull end
