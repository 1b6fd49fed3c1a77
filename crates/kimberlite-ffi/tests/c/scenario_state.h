/* What a scenario has open, and how the arguments of its steps name that. */
#ifndef KIMBERLITE_SCENARIO_STATE_H
#define KIMBERLITE_SCENARIO_STATE_H

#include "kimberlite-ffi.h"
#include "scenario_values.h"

#define CLOSE_TIMEOUT_MS 60000
#define OPEN 64

/* --- What a scenario has open ------------------------------------------------------------------ */

typedef struct {
  char *name;
  void *handle;
} Named;

static Named clients[OPEN], subscriptions[OPEN];
static cJSON *streams, *saved;
/* By subscription: the result of its last `next`. */
static cJSON *last_events;
/* The detail of the last call that failed. */
static KmbDetail *detail;

static void *find(const Named *list, const char *name) {
  for (int i = 0; i < OPEN; i++) {
    if (list[i].name != NULL && strcmp(list[i].name, name) == 0) return list[i].handle;
  }
  return NULL;
}

static void keep(Named *list, const char *name, void *handle) {
  for (int i = 0; i < OPEN; i++) {
    if (list[i].name != NULL) continue;
    list[i].name = take(strlen(name), 1);
    memcpy(list[i].name, name, strlen(name));
    list[i].handle = handle;
    return;
  }
  fail("more than %d are open at once", OPEN);
}

/* Forgets a name that is given anew, so that the later one is found; what it named is closed. */
static void forget(Named *list, const char *name, KmbError (*close)(void *)) {
  for (int i = 0; i < OPEN; i++) {
    if (list[i].name == NULL || (name != NULL && strcmp(list[i].name, name) != 0)) continue;
    close(list[i].handle);
    free(list[i].name);
    list[i].name = NULL;
  }
}

static KmbError close_client(void *client) {
  return kmb_client_close(client, CLOSE_TIMEOUT_MS, NULL);
}

/* A subscription, and the page in which `take` stopped. */
typedef struct {
  KmbSubscription *subscription;
  KmbPage *page;
  size_t index;
  uint32_t state, page_state;
} Consumer;

static KmbError close_subscription(void *handle) {
  Consumer consumer = *(Consumer *)handle;
  free(handle);
  kmb_page_free(consumer.page);
  return kmb_subscription_close(consumer.subscription, NULL);
}

/* --- Arguments --------------------------------------------------------------------------------- */

static const cJSON *argument(const cJSON *a, const char *key) {
  return cJSON_GetObjectItemCaseSensitive(a, key);
}

static const char *text(const cJSON *a, const char *key, const char *otherwise) {
  const cJSON *value = argument(a, key);
  return cJSON_IsString(value) ? value->valuestring : otherwise;
}

static uint64_t number_of(const cJSON *value) {
  Integer number = 0;
  if (!as_integer(value, &number) || number < 0 || number > (Integer)UINT64_MAX) {
    fail("%s is not a number from 0", shown(value));
  }
  return (uint64_t)number;
}

static uint64_t number(const cJSON *a, const char *key, uint64_t otherwise) {
  const cJSON *value = argument(a, key);
  return value == NULL ? otherwise : number_of(value);
}

/* The bit if an argument is present and not false. */
static uint32_t flag(const cJSON *a, const char *key, uint32_t bit) {
  return argument(a, key) != NULL && !cJSON_IsFalse(argument(a, key)) ? bit : 0;
}

static KmbClient *client_of(const cJSON *a) {
  const char *name = text(a, "client", "main");
  KmbClient *client = find(clients, name);
  if (client == NULL) fail("there is no client %s", name);
  return client;
}

static void keep_client(const char *name, KmbClient *client) {
  forget(clients, name, close_client);
  keep(clients, name, client);
}

static Consumer *consumer_of(const cJSON *a) {
  static Consumer none;
  const char *name = text(a, "subscription", "sub");
  Consumer *consumer = find(subscriptions, name);
  if (consumer == NULL) fail("there is no subscription %s", name);
  return consumer == NULL ? &none : consumer;
}

static KmbSubscription *subscription_of(const cJSON *a) { return consumer_of(a)->subscription; }

static void keep_subscription(const cJSON *a, KmbSubscription *subscription) {
  const char *name = text(a, "subscription", "sub");
  forget(subscriptions, name, close_subscription);
  Consumer *consumer = take(1, sizeof *consumer);
  *consumer = (Consumer){.subscription = subscription};
  keep(subscriptions, name, consumer);
}

/* A stream by its name or id; 0 for none. */
static uint64_t stream_id_of(const cJSON *value) {
  if (!cJSON_IsString(value)) return value == NULL ? 0 : number_of(value);
  const cJSON *id = argument(streams, value->valuestring);
  if (id == NULL) fail("there is no stream %s", value->valuestring);
  return id == NULL ? 0 : number_of(id);
}

static uint64_t stream_of(const cJSON *a) { return stream_id_of(argument(a, "stream")); }

/* In the order of their numbers. */
static const char *const classes[] = {"PHI", "NonPHI", "Deidentified"};
#define CLASSES (sizeof classes / sizeof classes[0])

/* A data class by its name or number. */
static uint8_t class_of(const cJSON *value) {
  if (!cJSON_IsString(value)) return value == NULL ? UINT8_MAX : (uint8_t)number_of(value);
  for (uint8_t i = 0; i < CLASSES; i++) {
    if (strcmp(value->valuestring, classes[i]) == 0) return i;
  }
  fail("there is no data class %s", value->valuestring);
  return UINT8_MAX;
}

static KmbCallOptions call_of(const cJSON *a) {
  KmbCallOptions call;
  memset(&call, 0, sizeof call);
  call.timeout_ms = number(a, "timeout_ms", 0);
  call.min_position = number(a, "min_position", 0);
  return call;
}

#endif
