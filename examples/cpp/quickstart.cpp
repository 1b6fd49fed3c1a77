// The basics: write, read, follow live, query, query the past, verify.
//
//   quickstart [ADDRESS [TOKEN CA_FILE]]
//
// Without an address it uses an in-memory database. A second run on the same database adds to its
// data.

#include <cstdint>
#include <exception>
#include <iostream>
#include <string>
#include <tuple>

#include <kimberlite/kimberlite.hpp>

/// A row of the query below, whose members get the columns of the same names.
struct Visit {
  std::int64_t id;
  std::string reason;

  static constexpr std::tuple columns{kimberlite::Field{"id", &Visit::id},
                                      kimberlite::Field{"reason", &Visit::reason}};
};

void follow(kimberlite::Client &client, kimberlite::StreamId visits) {
  // A subscription delivers the events from an offset on, then each new one.
  kimberlite::SubscribeOptions options;
  options.from_offset = client.stream_info(visits).next_offset;
  auto subscription = client.subscribe(visits, options);
  const auto awaited = client.append(visits, {R"({"patient": 7, "reason": "follow-up"})"});
  for (const auto event : subscription) {
    std::cout << "live: offset " << event.offset << ": " << event.data << "\n";
    if (event.offset == awaited.first_offset) {
      break;
    }
  }
}

void run(const kimberlite::Options &options) {
  auto client = kimberlite::Client::connect(options);
  const auto visits = client.create_stream("visits_cpp", kimberlite::DataClass::PHI);
  const auto before = client.append(visits, {R"({"patient": 7, "reason": "check-up"})"});
  client.append(visits, {R"({"patient": 9, "reason": "fracture"})"});

  kimberlite::PageOptions from;
  from.from_offset = before.first_offset;
  for (const auto event : client.read(visits, from)) {
    std::cout << "read: offset " << event.offset << ": " << event.data << "\n";
  }
  follow(client, visits);

  const auto sql =
      "SELECT id, data ->> '$.reason' AS reason FROM visits_cpp WHERE data ->> '$.patient' = ?";
  for (const Visit &visit : client.query(sql, {7}).as<Visit>()) {
    std::cout << "sql: " << visit.id << " " << visit.reason << "\n";
  }

  // The same query, as of the first append.
  const auto then = kimberlite::At::position(before.position);
  for (const Visit &visit : client.query_at(then, sql, {7}).as<Visit>()) {
    std::cout << "sql as of position " << before.position << ": " << visit.id << " " << visit.reason
              << "\n";
  }

  // The server verifies the hash chain. This process can do so too, and need not trust the server.
  const auto server = client.verify(visits);
  const auto local = client.verify_locally(visits);
  std::cout << std::boolalpha << "verify: valid=" << local.valid << ", " << local.count
            << " events, heads equal=" << (local.head == server.head) << "\n";
}

int main(int argc, char **argv) {
  kimberlite::Options options;
  options.addresses = {argc > 1 ? argv[1] : "memory:"};
  options.auth_token = argc > 2 ? argv[2] : "";
  options.tls_ca_file = argc > 3 ? argv[3] : "";
  try {
    run(options);
    return 0;
  } catch (const std::exception &error) {
    std::cerr << error.what() << "\n";
    return 1;
  }
}
