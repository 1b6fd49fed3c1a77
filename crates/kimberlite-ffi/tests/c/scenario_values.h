/* The JSON values of the scenario driver, and what all its calls share. */
#ifndef KIMBERLITE_SCENARIO_VALUES_H
#define KIMBERLITE_SCENARIO_VALUES_H

#include "kimberlite-ffi.h"

#include <cjson/cJSON.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define REQUIRE(claim) \
  ((claim) ? (void)0 : (fprintf(stderr, "%s:%d: %s\n", __FILE__, __LINE__, #claim), exit(2)))

/* Returns from the calling function if the call fails. */
#define TRY(call)                          \
  do {                                     \
    KmbError failure = (call);             \
    if (failure != KMB_OK) return failure; \
  } while (0)

/* The current call's client, options and error detail. */
static KmbClient *client;
static KmbCallOptions call;
static KmbDetail *detail;

/* The memory of the current call, as a linked list. Each block starts with its link. */
static void **blocks;

/* Returns zeroed memory with room for a terminator, which is freed after the current call. */
static void *scratch(size_t count, size_t size) {
  void **block = calloc(1, sizeof *block + (count + 1) * size);
  REQUIRE(block != NULL);
  *block = blocks;
  blocks = block;
  return block + 1;
}

static void free_scratch(void) {
  for (void **block; (block = blocks) != NULL; free(block)) blocks = *block;
}

/* --- Arguments. An absent one reads as zero or as an empty string. ----------------------------- */

static const cJSON *argument(const cJSON *a, const char *key) {
  return cJSON_GetObjectItemCaseSensitive(a, key);
}

static size_t length(const cJSON *a, const char *key) {
  return (size_t)cJSON_GetArraySize(argument(a, key));
}

static const char *text(const cJSON *a, const char *key) {
  return argument(a, key) == NULL ? "" : argument(a, key)->valuestring;
}

/* The pointer and length of a string argument. */
#define TEXT(a, key) text(a, key), strlen(text(a, key))

/* A negative integer is returned in two's complement. */
static uint64_t number_of(const cJSON *value) {
  if (cJSON_IsNumber(value)) return (uint64_t)(int64_t)value->valuedouble;
  return cJSON_IsTrue(value) ? 1 : strtoull(text(value, "int"), NULL, 10);
}

static uint64_t number(const cJSON *a, const char *key) { return number_of(argument(a, key)); }

/* Returns the bit if an argument is present and not false. */
static uint32_t flag(const cJSON *a, const char *key, uint32_t bit) {
  return argument(a, key) != NULL && !cJSON_IsFalse(argument(a, key)) ? bit : 0;
}

static KmbBytes bytes_of(const cJSON *value) {
  const char *digits = text(value, "hex");
  size_t unit = strlen(digits) / 2, len = unit * number(value, "times");
  uint8_t *bytes = scratch(len, 1);
  for (size_t i = 0; i < len && i < unit; i++) {
    bytes[i] = (uint8_t)strtoul((char[]){digits[2 * i], digits[2 * i + 1], 0}, NULL, 16);
  }
  for (size_t i = unit; i < len; i++) bytes[i] = bytes[i - unit];
  return (KmbBytes){bytes, len};
}

/* cJSON ends a string at a NUL, so its escape becomes this byte, which UTF-8 does not have. */
#define HIDDEN_NUL '\xff'

static void hide_nuls(char *json) {
  const char escape[] = "\\u0000";
  char *to = json;
  for (const char *from = json; *from != 0;) {
    if (*from == '\\' && strncmp(from, escape, sizeof escape - 1) == 0) {
      *to++ = HIDDEN_NUL;
      from += sizeof escape - 1;
      continue;
    }
    /* What a backslash escapes does not begin another escape. */
    if (*from == '\\' && from[1] != 0) *to++ = *from++;
    *to++ = *from++;
  }
  *to = 0;
}

/* Returns the bytes of a string, with its NULs. */
static KmbBytes with_nuls(const char *string) {
  size_t len = strlen(string);
  uint8_t *bytes = scratch(len, 1);
  for (size_t i = 0; i < len; i++) bytes[i] = string[i] == HIDDEN_NUL ? 0 : (uint8_t)string[i];
  return (KmbBytes){bytes, len};
}

/* --- Results: each function appends a value to a list. ----------------------------------------- */

static cJSON *put(cJSON *list, cJSON *value) {
  REQUIRE(cJSON_AddItemToArray(list, value));
  return value;
}

static cJSON *put_list(cJSON *list) { return put(list, cJSON_CreateArray()); }

static void put_bool(cJSON *list, bool value) { put(list, cJSON_CreateBool(value)); }

static void put_signed(cJSON *list, int64_t value) {
  char digits[24];
  snprintf(digits, sizeof digits, "%" PRId64, value);
  put(list, cJSON_CreateRaw(digits));
}

static void put_number(cJSON *list, uint64_t value) {
  char digits[24];
  snprintf(digits, sizeof digits, "%" PRIu64, value);
  put(list, cJSON_CreateRaw(digits));
}

static void put_string(cJSON *list, const char *string) { put(list, cJSON_CreateString(string)); }

static void put_text(cJSON *list, KmbBytes bytes) {
  put_string(list, memcpy(scratch(bytes.len, 1), bytes.data, bytes.len));
}

static void put_optional_text(cJSON *list, KmbBytes bytes) {
  bytes.len == 0 ? (void)put(list, cJSON_CreateNull()) : put_text(list, bytes);
}

static void put_hex(cJSON *list, KmbBytes bytes) {
  char *digits = scratch(bytes.len, 2);
  for (size_t i = 0; i < bytes.len; i++) snprintf(digits + 2 * i, 3, "%02x", bytes.data[i]);
  cJSON_AddStringToObject(put(list, cJSON_CreateObject()), "hex", digits);
}

#endif
