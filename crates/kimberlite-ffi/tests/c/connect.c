/* Connecting, closing, and handles that are stale, foreign or NULL. */
#include "harness.h"
#include "refuse.h"

#include <stdint.h>
#include <unistd.h>

/* kmb_client_connect works, and every wrong argument gets an error that names it. */
void test_connect(const Backend *backend) {
  const char *addresses[] = {backend->address};
  KmbError error = 99;
  KmbClient *client = kmb_client_connect(addresses, 1, backend->tenant_id, backend->token, &error);
  CHECK(client != NULL && error == KMB_OK);
  CHECK(kmb_last_error_detail() == NULL);
  KmbClient *second = kmb_client_connect(addresses, 1, backend->tenant_id, backend->token, NULL);
  CHECK(second != NULL && second != client);
  kmb_client_disconnect(second);
  kmb_client_disconnect(client);
  kmb_client_disconnect(client);

  const char *none[] = {NULL};
  const char *bad[] = {BAD_TEXT};
  CHECK(kmb_client_connect(NULL, 1, 1, NULL, &error) == NULL);
  CHECK(error == KMB_ERR_NULL_POINTER && last_names("addresses"));
  CHECK(kmb_client_connect(none, 1, 1, NULL, &error) == NULL);
  CHECK(error == KMB_ERR_NULL_POINTER && last_names("addresses[0]"));
  CHECK(kmb_client_connect(bad, 1, 1, NULL, &error) == NULL);
  CHECK(error == KMB_ERR_INVALID_UTF8 && last_names("addresses[0]"));
  CHECK(kmb_client_connect(addresses, 1, 1, BAD_TEXT, &error) == NULL);
  CHECK(error == KMB_ERR_INVALID_UTF8 && last_names("auth_token"));
  CHECK(kmb_client_connect(addresses, 0, 1, NULL, &error) == NULL);
  CHECK(error == KMB_ERR_INVALID_ARGUMENT);
  CHECK(kmb_client_connect(addresses, 65, 1, NULL, &error) == NULL);
  CHECK(error == KMB_ERR_LIMIT_EXCEEDED && kmb_last_error_detail()->value == 64);
  CHECK(kmb_client_connect(addresses, 1, 0, backend->token, &error) == NULL);
  CHECK(error == KMB_ERR_INVALID_ARGUMENT && last_names("tenant_id"));

  KmbOptions *options = NULL;
  OK(kmb_options_new(&options, DETAIL));
  char refusing[32];
  int taken = refuse_connections(refusing, sizeof refusing);
  CHECK(taken >= 0);
  OK(kmb_options_add_address(options, refusing, strlen(refusing), DETAIL));
  OK(kmb_options_set_u64(options, TEXT("connect_timeout_ms"), 60000, DETAIL));
  NAMES(KMB_ERR_CONNECTION_FAILED, refusing, kmb_connect(options, &client, DETAIL));
  CHECK(last_detail->flags & KMB_DETAIL_RETRYABLE);
  NULLED("client_out", kmb_connect(options, NULL, DETAIL));
  NULLED("options", kmb_connect(NULL, &client, DETAIL));
  close(taken);
  kmb_options_free(options);
}

/* A closed handle gives CLOSED, a second close is harmless, and other pointers are refused. */
void test_handles(const Backend *backend) {
  KmbClient *client = client_for(backend);
  uint64_t stream_id = stream_for(client, "handles");
  KmbQueue *queue = NULL;
  KmbReader *reader = NULL;
  KmbPage *page = NULL;
  KmbCompletion completion;
  size_t count;
  int32_t fd;
  OK(kmb_queue_new(false, &queue, DETAIL));
  OK(kmb_reader_open(client, stream_id, RANGE(0, 10), NULL, &reader, DETAIL));

  NAMES(KMB_ERR_INVALID_ARGUMENT, "client",
        kmb_stream_read((KmbClient *)(void *)queue, stream_id, RANGE(0, 1), NULL, &page, DETAIL));
  NAMES(KMB_ERR_INVALID_ARGUMENT, "queue",
        kmb_queue_fd((KmbQueue *)(void *)client, &fd, DETAIL));
  EXPECT(KMB_ERR_CLOSED, kmb_stream_read((KmbClient *)(uintptr_t)0x7fff1, stream_id, RANGE(0, 1),
                                         NULL, &page, DETAIL));

  OK(kmb_reader_close(reader, DETAIL));
  OK(kmb_reader_close(reader, DETAIL));
  NAMES(KMB_ERR_CLOSED, "reader", kmb_reader_next(reader, &page, DETAIL));
  OK(kmb_queue_close(queue, DETAIL));
  OK(kmb_queue_close(queue, DETAIL));
  NAMES(KMB_ERR_CLOSED, "queue", kmb_queue_poll(queue, &completion, 1, 0, &count, DETAIL));
  OK(kmb_client_close(client, CLOSE_TIMEOUT_MS, DETAIL));
  OK(kmb_client_close(client, CLOSE_TIMEOUT_MS, DETAIL));
  kmb_client_disconnect(client);
  NAMES(KMB_ERR_CLOSED, "client",
        kmb_stream_read(client, stream_id, RANGE(0, 1), NULL, &page, DETAIL));
  CHECK(kmb_client_create_stream(client, "x", 1, &stream_id) == KMB_ERR_CLOSED);
  NULLED("client", kmb_client_close(NULL, 0, DETAIL));
  NULLED("queue", kmb_queue_close(NULL, DETAIL));
  NULLED("reader", kmb_reader_close(NULL, DETAIL));

  /* The old client's handle does not reach a new client. */
  KmbClient *next = client_for(backend);
  CHECK(next != client);
  EXPECT(KMB_ERR_CLOSED, kmb_stream_read(client, stream_id, RANGE(0, 1), NULL, &page, DETAIL));
  OK(kmb_client_close(next, CLOSE_TIMEOUT_MS, DETAIL));
  CHECK(page == NULL);
}
