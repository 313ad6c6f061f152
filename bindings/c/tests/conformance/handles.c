/* The watches, leases, locks and jobs of a script, by name. */

#include <stdlib.h>
#include <string.h>

#include "runner.h"

void keep_handle(struct call *call, const char *name, struct handle handle)
{
    struct handle *kept = malloc(sizeof *kept);
    if (kept == NULL) {
        abort();
    }
    *kept = handle;
    kept->name = cJSON_CreateString(name);
    pthread_mutex_lock(&call->handles->mutex);
    kept->older = call->handles->newest;
    call->handles->newest = kept;
    pthread_mutex_unlock(&call->handles->mutex);
}

struct handle *find_handle(struct call *call, const cJSON *name, int kinds)
{
    static struct handle none;
    pthread_mutex_lock(&call->handles->mutex);
    struct handle *found = call->handles->newest;
    pthread_mutex_unlock(&call->handles->mutex);
    while (found != NULL && !cJSON_Compare(found->name, name, true)) {
        found = found->older;
    }
    if (found == NULL || ((found->watch ? WATCH : found->lease ? LEASE : found->job ? JOB : LOCK) & kinds) == 0) {
        impossible(call, "there is no suitable handle", cJSON_IsString(name) ? name->valuestring : "?");
        return &none;
    }
    return found;
}

uint64_t lease_of(struct call *call, const cJSON *name)
{
    return distkv_lease_id(find_handle(call, name, LEASE)->lease);
}

distkv_fence fence_of(struct call *call, const cJSON *name)
{
    return distkv_lock_fence(find_handle(call, name, LOCK)->lock);
}

void free_handles(struct handles *handles)
{
    while (handles->newest != NULL) {
        struct handle *handle = handles->newest;
        handles->newest = handle->older;
        distkv_event_free(handle->last_event);
        distkv_watch_free(handle->watch);
        distkv_lease_free(handle->lease);
        distkv_lock_free(handle->lock);
        distkv_job_free(handle->job);
        cJSON_Delete(handle->name);
        free(handle);
    }
}
