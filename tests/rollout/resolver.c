/* For LD_PRELOAD with glibc: resolves the name in ROLLOUT_NAME to the addresses in the file ROLLOUT_RECORDS, one a line. */

#define _GNU_SOURCE /* NOLINT(bugprone-reserved-identifier): for RTLD_NEXT */
#include <dlfcn.h>
#include <netdb.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

typedef int (*resolver)(const char *, const char *, const struct addrinfo *, struct addrinfo **);

int getaddrinfo(const char *name, const char *service, const struct addrinfo *hints, struct addrinfo **result) {
    resolver resolve = (resolver)dlsym(RTLD_NEXT, "getaddrinfo");
    const char *own_name = getenv("ROLLOUT_NAME");
    const char *path = getenv("ROLLOUT_RECORDS");
    if (!name || !own_name || !path || strcmp(name, own_name) != 0) {
        return resolve(name, service, hints, result);
    }
    FILE *records = fopen(path, "re");
    if (!records) {
        return EAI_AGAIN;
    }
    /* glibc frees a list entry by entry, so lists can be concatenated. */
    struct addrinfo **end = result;
    *end = NULL;
    char address[64];
    while (fscanf(records, "%63s", address) == 1) {
        if (resolve(address, service, hints, end) != 0) {
            *end = NULL;
        }
        while (*end) {
            end = &(*end)->ai_next;
        }
    }
    fclose(records);
    return *result ? 0 : EAI_NONAME;
}
