/* Places a legal hold. Every administrative call takes and returns a record in this way. */

#include "common.h"

int main(void) {
  const char *addresses[] = {"memory:"};
  KmbError error = KMB_OK;
  KmbDetail *detail = NULL;
  KmbClient *client = kmb_client_connect(addresses, 1, 1, NULL, &error);
  check("connect", error, &detail);

  const KmbField fields[] = {
      {.name = "name", .data = "case-12", .data_len = strlen("case-12")},
      {.name = "subject", .data = "patient/9", .data_len = strlen("patient/9")},
  };
  KmbRecord *in = NULL, *out = NULL;
  KmbField created;
  check("arguments", kmb_record_new(fields, 2, &in, &detail), &detail);
  error = kmb_invoke(client, KMB_INVOKE_PLACE_HOLD, in->data, in->data_len, NULL, &out, &detail);
  check("place_hold", error, &detail);
  error = kmb_record_get(out->data, out->data_len, "created", &created, NULL, &detail);
  check("result", error, &detail);
  puts(created.number ? "placed the hold" : "the hold already existed");
  kmb_record_free(in);
  kmb_record_free(out);

  kmb_client_disconnect(client);
  return 0;
}
