/* Values of a script, and whether a result is what was expected. */

#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "runner.h"

bool fail(struct why *why, const char *format, ...)
{
    va_list arguments;
    va_start(arguments, format);
    vsnprintf(why->text, sizeof why->text, format, arguments);
    va_end(arguments);
    return false;
}

static const cJSON *field(const cJSON *object, const char *name)
{
    return cJSON_IsObject(object) ? cJSON_GetObjectItemCaseSensitive(object, name) : NULL;
}

static int digit(char letter)
{
    const char *digits = "0123456789abcdef", *found = letter ? strchr(digits, letter) : NULL;
    return found ? (int)(found - digits) : -1;
}

static bool read_hex(const char *hex, struct data *data)
{
    size_t len = strlen(hex) / 2;
    uint8_t *bytes = malloc(len + 1);
    for (size_t i = 0; bytes != NULL && i < len; i++) {
        int high = digit(hex[2 * i]), low = digit(hex[2 * i + 1]);
        if (high < 0 || low < 0) {
            free(bytes);
            return false;
        }
        bytes[i] = (uint8_t)(high * 16 + low);
    }
    *data = (struct data){bytes, len};
    return bytes != NULL && strlen(hex) % 2 == 0;
}

static bool repeat(const char *text, size_t times, struct data *data)
{
    size_t len = strlen(text);
    /* One more, and NUL: text can be read as such. */
    uint8_t *bytes = calloc(len * times + 1, 1);
    for (size_t i = 0; bytes != NULL && i < times; i++) {
        memcpy(bytes + i * len, text, len);
    }
    *data = (struct data){bytes, len * times};
    return bytes != NULL;
}

bool read_data(const cJSON *value, struct data *data)
{
    const cJSON *hex = field(value, "hex");
    const cJSON *text = field(value, "text"), *times = field(value, "times");
    int fields = cJSON_IsObject(value) ? cJSON_GetArraySize(value) : 0;
    *data = (struct data){NULL, 0};
    if (cJSON_IsString(value)) {
        return repeat(value->valuestring, 1, data);
    }
    if (cJSON_IsString(hex) && fields == 1) {
        return read_hex(hex->valuestring, data);
    }
    if (cJSON_IsString(text) && cJSON_IsNumber(times) && fields == 2) {
        return repeat(text->valuestring, (size_t)times->valuedouble, data);
    }
    return false;
}

cJSON *shown(const uint8_t *bytes, size_t len)
{
    char *hex = malloc(2 * len + 1);
    cJSON *value = cJSON_CreateObject();
    for (size_t i = 0; hex != NULL && i < len; i++) {
        hex[2 * i] = "0123456789abcdef"[bytes[i] >> 4];
        hex[2 * i + 1] = "0123456789abcdef"[bytes[i] & 15];
    }
    if (hex != NULL) {
        hex[2 * len] = '\0';
        cJSON_AddStringToObject(value, "hex", hex);
        free(hex);
    }
    return value;
}

/* What an object means by a word, if it has that word and nothing else. */
static const cJSON *word(const cJSON *value, const char *name)
{
    const cJSON *found = field(value, name);
    return found != NULL && cJSON_GetArraySize(value) == 1 ? found : NULL;
}

static const cJSON *recall(const cJSON *saved, const cJSON *name, struct why *why)
{
    const cJSON *found = cJSON_IsString(name) ? field(saved, name->valuestring) : NULL;
    if (found == NULL) {
        fail(why, "nothing was saved as `%s`", cJSON_IsString(name) ? name->valuestring : "?");
    }
    return found;
}

cJSON *resolved(const cJSON *value, const cJSON *saved, const char *(*directory)(void *, const char *),
                void *context, struct why *why)
{
    const cJSON *name = word(value, "saved"), *item;
    if (name != NULL) {
        return cJSON_Duplicate(recall(saved, name, why), true);
    }
    if (cJSON_IsString(name = word(value, "directory"))) {
        const char *path = directory(context, name->valuestring);
        return path != NULL ? cJSON_CreateString(path) : NULL;
    }
    if (!cJSON_IsArray(value) && !cJSON_IsObject(value)) {
        return cJSON_Duplicate(value, true);
    }
    cJSON *made = cJSON_IsArray(value) ? cJSON_CreateArray() : cJSON_CreateObject();
    cJSON_ArrayForEach(item, value) {
        cJSON *one = resolved(item, saved, directory, context, why);
        if (one == NULL) {
            cJSON_Delete(made);
            return NULL;
        }
        if (cJSON_IsArray(value)) {
            cJSON_AddItemToArray(made, one);
        } else {
            cJSON_AddItemToObject(made, item->string, one);
        }
    }
    return made;
}

/* Like read_data, but also for the JSON of a record, which has bytes as a list of numbers. */
static bool read_result(const cJSON *got, struct data *data)
{
    if (!cJSON_IsArray(got)) {
        return read_data(got, data);
    }
    const cJSON *item = got->child;
    *data = (struct data){malloc((size_t)cJSON_GetArraySize(got) + 1), 0};
    for (; data->bytes != NULL && cJSON_IsNumber(item); item = item->next) {
        data->bytes[data->len++] = (uint8_t)item->valueint;
    }
    return data->bytes != NULL && item == NULL;
}

static bool same_bytes(const cJSON *expected, const cJSON *got)
{
    struct data left, right = {NULL, 0};
    bool same = read_data(expected, &left) && read_result(got, &right) && left.len == right.len &&
                memcmp(left.bytes, right.bytes, left.len) == 0;
    free(left.bytes);
    free(right.bytes);
    return same;
}

/* A result that differs, as far as a line can show it: it may be of many megabytes. */
static bool differs(const cJSON *expected, const cJSON *got, struct why *why)
{
    char *is = cJSON_PrintUnformatted(got), *should = cJSON_PrintUnformatted(expected);
    fail(why, "gives %.200s, not %.200s", is ? is : "?", should ? should : "?");
    cJSON_free(is);
    cJSON_free(should);
    return false;
}

static bool compare_lists(const cJSON *expected, const cJSON *got, cJSON *saved, struct why *why)
{
    if (!cJSON_IsArray(got) || cJSON_GetArraySize(expected) != cJSON_GetArraySize(got)) {
        return differs(expected, got, why);
    }
    const cJSON *left = expected->child, *right = got->child;
    for (; left != NULL; left = left->next, right = right->next) {
        if (!compare(left, right, saved, why)) {
            return false;
        }
    }
    return true;
}

static bool compare_records(const cJSON *expected, const cJSON *got, cJSON *saved, struct why *why)
{
    const cJSON *named;
    cJSON_ArrayForEach(named, expected) {
        const cJSON *found = field(got, named->string);
        struct why inner;
        if (found == NULL) {
            differs(expected, got, &inner);
            return fail(why, "has no `%s`: %.500s", named->string, inner.text);
        }
        if (!compare(named, found, saved, &inner)) {
            return fail(why, "`%s` %.500s", named->string, inner.text);
        }
    }
    return true;
}

/* The words that stand for many results. */
static bool compare_words(const cJSON *expected, const cJSON *got, cJSON *saved, struct why *why)
{
    const cJSON *meant, *item;
    bool holds = false;
    if ((meant = word(expected, "save")) != NULL) {
        holds = cJSON_IsString(meant) && !cJSON_IsNull(got);
        if (holds) {
            cJSON_DeleteItemFromObjectCaseSensitive(saved, meant->valuestring);
            cJSON_AddItemToObject(saved, meant->valuestring, cJSON_Duplicate(got, true));
        }
    } else if ((meant = word(expected, "saved")) != NULL) {
        const cJSON *found = recall(saved, meant, why);
        return found != NULL && compare(found, got, saved, why);
    } else if ((meant = word(expected, "above")) != NULL) {
        const cJSON *name = word(meant, "saved"), *least = name ? recall(saved, name, why) : meant;
        if (least == NULL) {
            return false;
        }
        holds = cJSON_IsNumber(got) && cJSON_IsNumber(least) &&
                got->valuedouble > least->valuedouble;
    } else if ((meant = word(expected, "count")) != NULL) {
        holds = cJSON_IsArray(got) && cJSON_GetArraySize(got) == meant->valueint;
    } else if ((meant = word(expected, "some")) != NULL) {
        struct why ignored;
        cJSON_ArrayForEach(item, got) {
            holds = holds || (cJSON_IsArray(got) && compare(meant, item, saved, &ignored));
        }
    } else {
        return compare_records(expected, got, saved, why);
    }
    return holds || differs(expected, got, why);
}

bool compare(const cJSON *expected, const cJSON *got, cJSON *saved, struct why *why)
{
    if (cJSON_IsArray(expected)) {
        return compare_lists(expected, got, saved, why);
    }
    if (cJSON_IsString(expected) || field(expected, "hex") || field(expected, "text")) {
        return same_bytes(expected, got) || differs(expected, got, why);
    }
    if (cJSON_IsObject(expected)) {
        return compare_words(expected, got, saved, why);
    }
    return cJSON_Compare(expected, got, true) || differs(expected, got, why);
}
