/* The library as a whole, its errors, and its options: what needs no database. */
#include "harness.h"
#include "generated_layouts.h"

/* A column converts to times, and SQL is masked in place. */
void test_conversions(void) {
  const uint8_t types[] = {KMB_PARAM_INT64, KMB_PARAM_STRING, KMB_PARAM_NULL, KMB_PARAM_STRING};
  const uint64_t values[] = {UINT64_MAX, 10, 0, UINT64_C(10) << KMB_CELL_OFFSET_SHIFT | 10};
  const uint8_t heap[] = "1970-01-022026-02-30";
  int64_t times[4];
  OK(kmb_cells_to_times(types, values, 2, 2, heap, 20, 0, TEXT("at_MS"), times, DETAIL));
  CHECK(times[0] == -1 && times[1] == 999000000 && times[3] == -1);
  OK(kmb_cells_to_times(types, values, 2, 2, heap, 20, 1, NULL, 0, times, DETAIL));
  CHECK(times[0] == 86400 && times[1] == 0 && times[3] == -1);
  NAMES(KMB_ERR_INVALID_ARGUMENT, "heap",
        kmb_cells_to_times(types, values, 2, 2, heap, 19, 1, NULL, 0, times, DETAIL));
  NAMES(KMB_ERR_INVALID_ARGUMENT, "column",
        kmb_cells_to_times(types, values, 2, 2, heap, 20, 2, NULL, 0, times, DETAIL));
  NAMES(KMB_ERR_INVALID_ARGUMENT, "values",
        kmb_cells_to_times(types, values, SIZE_MAX, 2, heap, 20, 0, NULL, 0, times, DETAIL));
  NULLED("times_out", kmb_cells_to_times(types, values, 2, 2, heap, 20, 0, NULL, 0, NULL, DETAIL));

  char sql[] = "SELECT 'Ada', 1.5";
  size_t len = 0;
  OK(kmb_mask_sql(TEXT(sql), (uint8_t *)sql, &len, DETAIL));
  CHECK(len == 11 && memcmp(sql, "SELECT ?, ?", 11) == 0);
  NULLED("buffer", kmb_mask_sql(TEXT("a"), NULL, &len, DETAIL));
  NULLED("len_out", kmb_mask_sql(TEXT("a"), (uint8_t *)sql, NULL, DETAIL));
  NOT_UTF8("sql", kmb_mask_sql(TEXT(BAD_TEXT), (uint8_t *)sql, &len, DETAIL));
}

/* There are versions; each error has a name, a message and a remedy; unknown numbers are UNKNOWN. */
void test_library(void) {
  CHECK(kmb_abi_version() == KMB_ABI_VERSION);
  CHECK(strchr(kmb_version(), '.') != NULL);
  KmbError error = KMB_OK;
  for (; error == KMB_ERR_UNKNOWN || strcmp(kmb_error_name(error), "UNKNOWN") != 0; error++) {
    CHECK(strlen(kmb_error_name(error)) > 1);
    CHECK(strlen(kmb_error_message(error)) > 1);
    CHECK(strlen(kmb_error_remedy(error)) > 1);
  }
  CHECK(error > KMB_ERR_PRODUCER_EXPIRED);
  CHECK(strcmp(kmb_error_name(KMB_OK), "OK") == 0);
  CHECK(strcmp(kmb_error_name(KMB_ERR_OFFSET_MISMATCH), "OFFSET_MISMATCH") == 0);
  CHECK(strcmp(kmb_error_name(4000000000u), "UNKNOWN") == 0);
  CHECK(kmb_error_message(7) == kmb_error_message(7));
  CHECK(kmb_error_is_retryable(KMB_ERR_CLUSTER_UNAVAILABLE));
  CHECK(!kmb_error_is_retryable(KMB_ERR_TIMEOUT));
  CHECK(!kmb_error_is_retryable(4000000000u));
  CHECK(kmb_last_error_detail() == NULL);
  CHECK(!kmb_engine_is_needed(TEXT("127.0.0.1:1")) && !kmb_engine_is_needed(NULL, 3));
  NULLED("path", kmb_engine_load(NULL, 3, DETAIL));
  NOT_UTF8("path", kmb_engine_load(TEXT(BAD_TEXT), DETAIL));
  if (kmb_engine_is_needed(TEXT("memory:"))) {
    NAMES(KMB_ERR_INVALID_ARGUMENT, "/missing/engine", kmb_engine_load(TEXT("/missing/engine"), DETAIL));
  }
  CHECK(kmb_detail_reason(NULL) == KMB_REASON_UNSPECIFIED);
  kmb_detail_free(NULL);
  kmb_page_free(NULL);
  kmb_blocks_free(NULL);
  kmb_read_result_free(NULL);
  kmb_query_result_free(NULL);
  kmb_stream_list_free(NULL);
  kmb_tenant_list_free(NULL);
  kmb_verification_free(NULL);
  kmb_completion_free(NULL);
  kmb_options_free(NULL);
  kmb_client_disconnect(NULL);
}

/* Options are set by name; an unknown one, a wrong type and a value out of bounds are refused. */
void test_options(void) {
  KmbOptions *options = NULL;
  KmbClient *client = NULL;
  NULLED("options_out", kmb_options_new(NULL, DETAIL));
  OK(kmb_options_new(&options, DETAIL));
  OK(kmb_options_set_u64(options, TEXT("timeout_ms"), 5000, DETAIL));
  OK(kmb_options_set_string(options, TEXT("client_name"), TEXT("abi-test"), DETAIL));
  NAMES(KMB_ERR_INVALID_ARGUMENT, "no_such", kmb_options_set_u64(options, TEXT("no_such"), 1, DETAIL));
  NAMES(KMB_ERR_INVALID_ARGUMENT, "client_name",
        kmb_options_set_u64(options, TEXT("client_name"), 1, DETAIL));
  NAMES(KMB_ERR_INVALID_ARGUMENT, "timeout_ms",
        kmb_options_set_string(options, TEXT("timeout_ms"), TEXT("1"), DETAIL));
  NAMES(KMB_ERR_INVALID_ARGUMENT, "timeout_ms",
        kmb_options_set_u64(options, TEXT("timeout_ms"), 0, DETAIL));

  NULLED("options", kmb_options_set_u64(NULL, TEXT("timeout_ms"), 1, DETAIL));
  NULLED("name", kmb_options_set_u64(options, NULL, 3, 1, DETAIL));
  NOT_UTF8("name", kmb_options_set_u64(options, TEXT(BAD_TEXT), 1, DETAIL));
  NULLED("options", kmb_options_set_string(NULL, TEXT("client_name"), TEXT("x"), DETAIL));
  NULLED("name", kmb_options_set_string(options, NULL, 3, TEXT("x"), DETAIL));
  NULLED("value", kmb_options_set_string(options, TEXT("client_name"), NULL, 3, DETAIL));
  NOT_UTF8("name", kmb_options_set_string(options, TEXT(BAD_TEXT), TEXT("x"), DETAIL));
  NOT_UTF8("value", kmb_options_set_string(options, TEXT("client_name"), TEXT(BAD_TEXT), DETAIL));
  NULLED("options", kmb_options_add_address(NULL, TEXT("memory:"), DETAIL));
  NULLED("address", kmb_options_add_address(options, NULL, 3, DETAIL));
  NOT_UTF8("address", kmb_options_add_address(options, TEXT(BAD_TEXT), DETAIL));
  NULLED("options", kmb_options_set_tenant(NULL, 1, DETAIL));
  NULLED("options", kmb_options_set_auth_token(NULL, TEXT("t"), DETAIL));
  NULLED("token", kmb_options_set_auth_token(options, NULL, 3, DETAIL));
  NOT_UTF8("token", kmb_options_set_auth_token(options, TEXT(BAD_TEXT), DETAIL));
  CHECK(strstr(last_detail->message, BAD_TEXT) == NULL);
  OK(kmb_options_set_auth_token(options, NULL, 0, DETAIL));

  /* Without an address there is nothing to connect to. */
  EXPECT(KMB_ERR_INVALID_ARGUMENT, kmb_connect(options, &client, DETAIL));
  CHECK(client == NULL);

  kmb_options_free(options);
  kmb_options_free(options);
  EXPECT(KMB_ERR_CLOSED, kmb_options_set_tenant(options, 1, DETAIL));
  EXPECT(KMB_ERR_CLOSED, kmb_connect(options, &client, DETAIL));
}
