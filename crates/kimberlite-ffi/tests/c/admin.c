/* Administrative calls and their records. The shared scenarios test what each call does. */
#include "ways.h"

/* Places a hold with these fields. Returns the error; `created` is written on success. */
static KmbError hold(Way w, const KmbField *fields, size_t count, KmbField *created) {
  KmbRecord *in = NULL, *out = NULL;
  OK(kmb_record_new(fields, count, &in, DETAIL));
  KmbError error = invoke(w, KMB_INVOKE_PLACE_HOLD, in->data, in->data_len, &out, DETAIL);
  if (error == KMB_OK) {
    OK(kmb_record_get(out->data, out->data_len, "created", created, NULL, DETAIL));
  }
  kmb_record_free(in);
  kmb_record_free(out);
  return error;
}

static void holds(Way w) {
  const char *name = own_name(w, "case");
  KmbField fields[3] = {{"name", name, strlen(name), 0}}, created = {0};
  const KmbField mistakes[] = {
      {"subject", "", 0, 0},           {"subject", NULL, 0, 0},   {"stream", NULL, 0, 0},
      {"stream", NULL, 0, UINT64_MAX}, {"stream", TEXT("2"), 0},  {"subjcet", TEXT("x"), 0},
      {"name", TEXT("again"), 0},
  };
  for (size_t i = 0; i < sizeof mistakes / sizeof mistakes[0]; i++) {
    fields[1] = mistakes[i];
    NAMES(KMB_ERR_INVALID_ARGUMENT, mistakes[i].name, hold(w, fields, 2, &created));
  }
  NAMES(KMB_ERR_INVALID_ARGUMENT, "name", hold(w, NULL, 0, &created));
  fields[1] = (KmbField){"subject", TEXT(BAD_TEXT), 0};
  NOT_UTF8("subject", hold(w, fields, 2, &created));

  fields[1] = (KmbField){"subject", TEXT("never-seen"), 0};
  NAMES(KMB_ERR_INVALID_ARGUMENT, "in_advance", hold(w, fields, 2, &created));

  /* None of those placed the hold. */
  fields[2] = (KmbField){"in_advance", NULL, 0, 1};
  OK(hold(w, fields, 3, &created));
  CHECK(created.data == NULL && created.number == 1);
  OK(hold(w, fields, 2, &created));
  CHECK(created.number == 0);
  EXPECT(KMB_ERR_NULL_POINTER, hold(by_client(w, NULL), fields, 2, &created));

  KmbRecord *out = NULL;
  const uint8_t truncated[] = {4, 'n', 'a'};
  const uint32_t call = KMB_INVOKE_PLACE_HOLD;
  NULLED("arguments", invoke(w, call, NULL, 1, &out, DETAIL));
  NAMES(KMB_ERR_INVALID_ARGUMENT, "truncated", invoke(w, call, truncated, 3, &out, DETAIL));
  NAMES(KMB_ERR_LIMIT_EXCEEDED, "arguments",
        invoke(w, call, truncated, KMB_LIMIT_CALL_ARGUMENT_BYTES + 1, &out, DETAIL));
  EXPECT(KMB_ERR_VERSION_MISMATCH, invoke(w, 4711, NULL, 0, &out, DETAIL));
  NAMES(KMB_ERR_INVALID_ARGUMENT, "client", kmb_invoke_offline(call, NULL, 0, &out, DETAIL));
  NULLED("record_out", kmb_invoke_offline(call, NULL, 0, NULL, DETAIL));
  NULLED("record_out", kmb_invoke(w.client, call, NULL, 0, NULL, NULL, DETAIL));
  CHECK(out == NULL);
}

/* A wrong or empty argument is rejected instead of widening the call. */
void test_admin(const Backend *backend) { both_ways(backend, holds); }

/* Records have the documented bytes, and reading one never passes its end. */
void test_records(void) {
  const KmbField fields[] = {{"n", NULL, 0, 258}, {"", TEXT("hi"), 0}};
  const char bytes[] = "\1n\0\2\1\0\0\0\0\0\0" "\0\1\2\0\0\0\0\0\0\0hi";
  KmbRecord *record = NULL;
  KmbField found = {0};
  size_t used = 0;
  OK(kmb_record_new(fields, 2, &record, DETAIL));
  CHECK(record->data_len == sizeof bytes - 1 && memcmp(record->data, TEXT(bytes)) == 0);
  kmb_record_free(record);
  OK(kmb_record_get(TEXT(bytes), "n", &found, &used, DETAIL));
  CHECK(found.number == 258 && used == 11);
  OK(kmb_record_get(TEXT(bytes), "", &found, &used, DETAIL));
  CHECK(found.data == bytes + 21 && found.data_len == 2 && used == 23);
  for (size_t len = 0; len < used; len++) {
    EXPECT(KMB_ERR_INVALID_ARGUMENT, kmb_record_get(bytes, len, "", &found, NULL, DETAIL));
  }
  NULLED("data", kmb_record_get(NULL, 1, "n", &found, NULL, DETAIL));
  NULLED("name", kmb_record_get(TEXT(bytes), NULL, &found, NULL, DETAIL));
  NULLED("field_out", kmb_record_get(TEXT(bytes), "n", NULL, NULL, DETAIL));

  const KmbField wrong[] = {{NULL, NULL, 0, 0}, {"a", NULL, 1, 0}, {"a", "", SIZE_MAX, 0}};
  NULLED("fields.name", kmb_record_new(wrong, 1, &record, DETAIL));
  NULLED("fields.data", kmb_record_new(wrong + 1, 1, &record, DETAIL));
  EXPECT(KMB_ERR_LIMIT_EXCEEDED, kmb_record_new(wrong + 2, 1, &record, DETAIL));
  EXPECT(KMB_ERR_LIMIT_EXCEEDED, kmb_record_new(fields, SIZE_MAX, &record, DETAIL));
  NULLED("fields", kmb_record_new(NULL, 1, &record, DETAIL));
  NULLED("record_out", kmb_record_new(fields, 2, NULL, DETAIL));
}
