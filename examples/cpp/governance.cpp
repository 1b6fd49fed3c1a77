// Retention, legal holds, proofs, a denied call and erasure.
//
//   kimberlite key new --signing clinic.example/db sign.key > sign.pub
//   governance

#include <chrono>
#include <fstream>
#include <string>

#include "arguments.hpp"

using kimberlite::Client;
using kimberlite::StreamId;

void retain(Client &client, StreamId invoices) {
  // cut-begin retain
  kimberlite::SetPolicyOptions policy;
  policy.stream = invoices;
  policy.keep_for = 2192 * std::chrono::hours(24);
  policy.locked = true;
  client.set_policy(policy);

  kimberlite::PlaceHoldOptions hold;
  hold.subject = "patient/7";
  client.place_hold("case-12", hold);
  // Release the hold when the case closes.
  client.release_hold("case-12");
  // cut-end
}

void prove(Client &client, StreamId visits) {
  std::string public_key;
  std::getline(std::ifstream("sign.pub"), public_key);
  // cut-begin prove
  const std::string checkpoint = client.signed_checkpoint();
  const std::string origin = checkpoint.substr(0, checkpoint.find('\n'));
  const std::string proof = client.prove(visits, kimberlite::Offset{0});
  // The recipient needs no database.
  const auto proven = kimberlite::verify_proof(proof, public_key, origin);
  std::cout << "proven: " << proven.stream_name << " " << proven.subject << "\n";
  // cut-end
}

void erase_without_permission(Client &service) {
  // cut-begin denied
  auto user = service.acting_for("user/42", "support");
  try {
    user.erase_subject("request-81", "patient/7", {});
  } catch (const kimberlite::PermissionDeniedError &) {
    std::cout << "denied: ask an administrator\n";
  }
  // cut-end
}

void erase(Client &client) {
  // cut-begin erase
  const auto receipt = client.erase_subjects("request-81", {"patient/7"}, {}).receipt;
  std::cout << receipt.erased << " erased, " << receipt.kept << " kept\n";
  kimberlite::RemovalStatusOptions request;
  request.reference = "request-81";
  if (client.removal_status(request).is_removed) std::cout << "removed from every member\n";
  // cut-end
}

StreamId seed(Client &client, const char *name) {
  const auto stream = client.create_stream(name, kimberlite::DataClass::PHI);
  kimberlite::NewEvent event{"check-up"};
  event.subject = "patient/7";
  client.append(stream, {event});
  return stream;
}

int main() {
  return run([] {
    kimberlite::Options options;
    options.addresses = {"memory:clinic?allow_removal=true&signing_key_file=sign.key"};
    auto client = Client::connect(options);
    // This client lacks allow_removal, as admin tokens do by default.
    options.addresses = {"memory:clinic"};
    auto service = Client::connect(options);
    retain(client, seed(client, "invoices"));
    prove(client, seed(client, "visits"));
    erase_without_permission(service);
    erase(client);
  });
}
