// Appends to several streams that happen together or not at all.
//
//   transactions [ADDRESS [TOKEN CA_FILE]]

#include "arguments.hpp"

using kimberlite::Client;
using kimberlite::DataClass;

void order(Client &client) {
  const auto stock = client.create_stream("stock", DataClass::NonPHI);
  const auto orders = client.create_stream("orders", DataClass::NonPHI);
  // cut-begin order
  const auto seen = client.stream_info(stock).next_offset;
  client.transact({{stock, {"took 1 lamp"}, seen}, {orders, {"order 17"}}});
  // cut-end
}

void transfer(Client &client) {
  const auto from = client.create_stream("account-1", DataClass::NonPHI);
  const auto to = client.create_stream("account-2", DataClass::NonPHI);
  const auto frozen = client.create_stream("frozen", DataClass::NonPHI);
  // cut-begin transfer
  const auto end = [&](auto stream) { return client.stream_info(stream).next_offset; };
  const kimberlite::Unchanged not_frozen{frozen, end(frozen)};
  client.transact({{from, {"-30"}, end(from)}, {to, {"+30"}, end(to)}}, {not_frozen});
  // cut-end
}

void sign_up(Client &client) {
  const auto users = client.create_stream("users", DataClass::NonPHI);
  // cut-begin unique
  kimberlite::CreateIndexOptions options;
  options.unique = true;
  client.create_index("users", "email", options);
  for (const char *user : {"user/1", "user/2"}) {
    const kimberlite::NewEvent event{R"({"email": "ann@example.com"})", "registered", user};
    try {
      client.append(users, {event});
    } catch (const kimberlite::Error &error) {
      if (error.reason() != kimberlite::ErrorReason::ValueTaken) throw;
      std::cout << "the address is taken\n";
    }
  }
  // cut-end
}

int main(int argc, char **argv) {
  return run([&] {
    auto client = Client::connect(options_of(argc, argv));
    order(client);
    transfer(client);
    sign_up(client);
  });
}
