/*
 * Connects to a cluster. The client finds the leader and follows it through failovers.
 *
 *     cluster [TOKEN CA_FILE ADDRESS...]
 */

#include "common.h"

int main(int argc, char **argv) {
  char *in_memory[] = {"memory:", NULL}, **members = argc > 3 ? argv + 3 : in_memory;
  const char *token = argc > 3 ? argv[1] : "", *ca_file = argc > 3 ? argv[2] : "";
  /* cut-begin connect */
  /* members: "tls://db1.internal:5432", "tls://db2.internal:5432", "tls://db3.internal:5432" */
  KmbDetail *detail = NULL;
  KmbOptions *options = NULL;
  KmbClient *client = NULL;
  check("options", kmb_options_new(&options, &detail), &detail);
  for (char **member = members; *member != NULL; member++) {
    check("address", kmb_options_add_address(options, *member, strlen(*member), &detail), &detail);
  }
  check("tenant", kmb_options_set_tenant(options, 1, &detail), &detail);
  check("token", kmb_options_set_auth_token(options, token, strlen(token), &detail), &detail);
  const char *ca = "tls_ca_file";
  check(ca, kmb_options_set_string(options, ca, strlen(ca), ca_file, strlen(ca_file), &detail),
        &detail);
  check("connect", kmb_connect(options, &client, &detail), &detail);
  kmb_options_free(options);
  /* cut-end */
  puts("connected");
  kmb_client_disconnect(client);
  return 0;
}
