// A device that records what it did, in a program without exceptions and run-time type information,
// with limited memory.
//
//   infusion_pump [ADDRESS [TOKEN CA_FILE]]

#include <chrono>
#include <cstdio>

#include <kimberlite/kimberlite.hpp>

using namespace std::chrono_literals;

namespace {

/// Prints an error, and returns the exit code for it.
int failed(const kimberlite::Error &error) {
  std::fprintf(stderr, "%s\n", error.what());
  return 1;
}

}  // namespace

int main(int argc, char **argv) {
  kimberlite::Options options;
  options.addresses = {argc > 1 ? argv[1] : "memory:"};
  options.auth_token = argc > 2 ? argv[2] : "";
  options.tls_ca_file = argc > 3 ? argv[3] : "";
  // Limits the memory for responses and for unread events.
  options.max_response_bytes = 1 << 20;
  options.subscription_buffer_bytes = 256 << 10;
  options.pool_connections = 1;

  auto client = kimberlite::Client::connect(options);
  if (!client) {
    return failed(client.error());
  }
  const auto doses = client->create_stream("pump_doses", kimberlite::DataClass::PHI, {5s});
  if (!doses) {
    return failed(doses.error());
  }
  // One batch for the whole run, so that its memory is allocated once.
  kimberlite::Batch batch;
  batch.reserve(1, 128);
  char dose[128];
  for (int minute = 0; minute < 5; ++minute) {
    const int length = std::snprintf(dose, sizeof dose, R"({"minute": %d, "ml": 0.5})", minute);
    batch.clear();
    batch.add({dose, static_cast<std::size_t>(length)});
    const auto appended = client->append(*doses, batch);
    if (!appended) {
      return failed(appended.error());
    }
  }
  const auto total = client->query("SELECT COUNT(*), SUM(data ->> '$.ml') FROM pump_doses");
  if (!total) {
    return failed(total.error());
  }
  const auto proof = client->verify_locally(*doses);
  if (!proof) {
    return failed(proof.error());
  }
  for (const auto row : *total) {
    const auto count = row[0].try_as<int>();
    const auto millilitres = row[1].try_as<double>();
    if (!count || !millilitres) {
      return 1;
    }
    std::printf("%d doses, %.1f ml, proven: %s\n", *count, *millilitres,
                proof->valid ? "yes" : "no");
  }
  return proof->valid ? 0 : 1;
}
