/*
 * Retention, legal holds, proofs, a denied call and erasure.
 *
 *     kimberlite key new --signing clinic.example/db sign.key > sign.pub
 *     governance
 */

#include <inttypes.h>

#include "common.h"

static KmbField text(const char *name, const char *value) {
  return (KmbField){.name = name, .data = value, .data_len = strlen(value)};
}

/* Makes an administrative call, offline if `client` is NULL. The caller frees the result. */
static KmbRecord *invoke(KmbClient *client, uint32_t call, const KmbField *fields, size_t count) {
  KmbDetail *detail = NULL;
  KmbRecord *in = NULL, *out = NULL;
  check("arguments", kmb_record_new(fields, count, &in, &detail), &detail);
  KmbError error = client ? kmb_invoke(client, call, in->data, in->data_len, NULL, &out, &detail)
                          : kmb_invoke_offline(call, in->data, in->data_len, &out, &detail);
  kmb_record_free(in);
  check("invoke", error, &detail);
  return out;
}

/* Returns a field that points into `record`. Its data is not NUL-terminated. */
static KmbField get(const KmbRecord *record, const char *name) {
  KmbDetail *detail = NULL;
  KmbField field;
  check(name, kmb_record_get(record->data, record->data_len, name, &field, NULL, &detail), &detail);
  return field;
}

static void retain(KmbClient *client, uint64_t invoices) {
  /* cut-begin retain */
  /* examples/c/governance.c defines text and invoke. */
  KmbField policy[] = {
      {.name = "stream", .number = invoices},
      {.name = "keep_for_ms", .number = UINT64_C(2192) * 24 * 60 * 60 * 1000},
      {.name = "locked", .number = 1},
  };
  kmb_record_free(invoke(client, KMB_INVOKE_SET_POLICY, policy, 3));
  KmbField name = text("name", "case-12");
  KmbField hold[] = {name, text("subject", "patient/7")};
  kmb_record_free(invoke(client, KMB_INVOKE_PLACE_HOLD, hold, 2));
  /* Release the hold when the case closes. */
  kmb_record_free(invoke(client, KMB_INVOKE_RELEASE_HOLD, &name, 1));
  /* cut-end */
}

static void prove(KmbClient *client, uint64_t visits, const char *public_key) {
  /* cut-begin prove */
  /* examples/c/governance.c defines text, invoke and get. */
  KmbRecord *checkpoint = invoke(client, KMB_INVOKE_SIGNED_CHECKPOINT, NULL, 0);
  KmbField event[] = {{.name = "stream", .number = visits}, {.name = "offset", .number = 0}};
  KmbRecord *issued = invoke(client, KMB_INVOKE_PROVE, event, 2);
  KmbField lines = get(checkpoint, "value"), proof = get(issued, "value");
  const char *newline = memchr(lines.data, '\n', lines.data_len);

  /* The recipient needs no database. */
  KmbField evidence[] = {
      {.name = "proof", .data = proof.data, .data_len = proof.data_len},
      text("public_key", public_key),
      {.name = "origin", .data = lines.data, .data_len = (size_t)(newline - lines.data)},
  };
  KmbRecord *proven = invoke(NULL, KMB_INVOKE_VERIFY_PROOF, evidence, 3);
  KmbField stream = get(proven, "stream_name"), subject = get(proven, "subject");
  printf("proven: %.*s %.*s\n", (int)stream.data_len, stream.data, (int)subject.data_len,
         subject.data);
  kmb_record_free(proven);
  kmb_record_free(issued);
  kmb_record_free(checkpoint);
  /* cut-end */
}

static void erase_without_permission(KmbClient *service) {
  /* cut-begin denied */
  /* examples/c/governance.c defines text. */
  const char *name = "user/42", *purpose = "support";
  KmbDetail *detail = NULL;
  KmbClient *user = NULL;
  KmbError error =
      kmb_client_acting_for(service, name, strlen(name), purpose, strlen(purpose), &user, &detail);
  check("acting_for", error, &detail);

  KmbField request[] = {text("reference", "request-81"), text("subject", "patient/7")};
  KmbRecord *in = NULL, *out = NULL;
  check("arguments", kmb_record_new(request, 2, &in, &detail), &detail);
  error = kmb_invoke(user, KMB_INVOKE_ERASE_SUBJECT, in->data, in->data_len, NULL, &out, &detail);
  if (error == KMB_ERR_PERMISSION_DENIED) {
    puts("denied: ask an administrator");
    kmb_detail_free(detail);
  } else {
    check("erase_subject", error, &detail);
  }
  kmb_record_free(out);
  kmb_record_free(in);
  kmb_client_disconnect(user);
  /* cut-end */
}

static void erase(KmbClient *client) {
  /* cut-begin erase */
  /* examples/c/governance.c defines text, invoke and get. */
  KmbField reference = text("reference", "request-81"), subjects[] = {text("", "patient/7")};
  KmbRecord *list = NULL;
  check("subjects", kmb_record_new(subjects, 1, &list, NULL), NULL);
  KmbField request[] = {reference, {"subjects", (const char *)list->data, list->data_len, 0}};
  KmbRecord *outcome = invoke(client, KMB_INVOKE_ERASE_SUBJECTS, request, 2);
  KmbField receipt = get(outcome, "receipt"), erased, kept;
  check("get", kmb_record_get(receipt.data, receipt.data_len, "erased", &erased, NULL, NULL), NULL);
  check("get", kmb_record_get(receipt.data, receipt.data_len, "kept", &kept, NULL, NULL), NULL);
  printf("%" PRIu64 " erased, %" PRIu64 " kept\n", erased.number, kept.number);
  KmbRecord *status = invoke(client, KMB_INVOKE_REMOVAL_STATUS, &reference, 1);
  if (get(status, "is_removed").number) puts("removed from every member");
  kmb_record_free(status);
  kmb_record_free(outcome);
  kmb_record_free(list);
  /* cut-end */
}

/* Creates a stream with one event about the patient. */
static uint64_t seed(KmbClient *client, const char *name) {
  uint64_t stream = 0;
  check(name, kmb_client_create_stream(client, name, KMB_DATA_CLASS_PHI, &stream), NULL);
  const uint8_t data[] = "check-up" "patient/7";
  uint32_t lens[] = {strlen("check-up"), strlen("patient/7")};
  KmbDetail *detail = NULL;
  KmbAppended appended;
  KmbAppendOptions options = {.size = sizeof options, .attributes = 1u << KMB_ATTRIBUTE_SUBJECT};
  check("append",
        kmb_stream_append(client, stream, data, sizeof data - 1, lens, 1, &options, NULL,
                          &appended, &detail),
        &detail);
  return stream;
}

static KmbClient *connect_to(const char *address) {
  KmbError error = KMB_OK;
  KmbClient *client = kmb_client_connect(&address, 1, 1, NULL, &error);
  check("connect", error, NULL);
  return client;
}

int main(void) {
  char public_key[512];
  FILE *file = fopen("sign.pub", "r");
  if (file == NULL || fgets(public_key, sizeof public_key, file) == NULL) {
    fputs("cannot read sign.pub\n", stderr);
    return 1;
  }
  fclose(file);

  KmbClient *client = connect_to("memory:clinic?allow_removal=true&signing_key_file=sign.key");
  /* This client lacks allow_removal, as admin tokens do by default. */
  KmbClient *service = connect_to("memory:clinic");
  retain(client, seed(client, "invoices"));
  prove(client, seed(client, "visits"), public_key);
  erase_without_permission(service);
  erase(client);
  kmb_client_disconnect(service);
  kmb_client_disconnect(client);
  return 0;
}
