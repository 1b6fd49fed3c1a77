// Create, read, update and delete over an append-only log: the current state is a query.
//
//   crud [ADDRESS [TOKEN CA_FILE]]

#include <cstdint>
#include <stdexcept>
#include <string>
#include <tuple>

#include "arguments.hpp"

constexpr const char *current = R"(
SELECT data ->> '$.id' AS id, data ->> '$.name' AS name, data ->> '$.phone' AS phone
FROM contacts
WHERE id IN (SELECT MAX(id) FROM contacts GROUP BY data ->> '$.id')
  AND data ->> '$.deleted' IS NULL
ORDER BY 1)";

struct Contact {
  std::int64_t id;
  std::string name;
  std::string phone;

  static constexpr std::tuple columns{kimberlite::Field{"id", &Contact::id},
                                      kimberlite::Field{"name", &Contact::name},
                                      kimberlite::Field{"phone", &Contact::phone}};
};

/// Returns a contact's new state as an event; nothing is overwritten.
std::string state(const Contact &contact) {
  return R"({"id": )" + std::to_string(contact.id) + R"(, "name": ")" + contact.name +
         R"(", "phone": ")" + contact.phone + R"("})";
}

void show(kimberlite::Client &client, const char *title) {
  std::cout << title << "\n";
  for (const Contact &contact : client.query(current).as<Contact>()) {
    std::cout << "  " << contact.id << ": " << contact.name << ", " << contact.phone << "\n";
  }
}

void keep_contacts(const kimberlite::Options &options) {
  auto client = kimberlite::Client::connect(options);
  const auto contacts = client.create_stream("contacts", kimberlite::DataClass::NonPHI);
  client.append(contacts, {state({1, "Ada", "100"}), state({2, "Grace", "200"})});
  show(client, "created:");
  client.append(contacts, {state({2, "Grace", "201"})});
  show(client, "updated:");
  client.append(contacts, {R"({"id": 1, "deleted": true})"});
  show(client, "deleted:");

  // Two writers: an append based on outdated data is refused.
  const auto info = client.stream_info(contacts);
  client.append(contacts, {state({2, "Grace H.", "201"})});
  try {
    client.append(contacts, {state({2, "G. Hopper", "201"})},
                  kimberlite::WriteOptions{info.next_offset});
    throw std::logic_error("the outdated append was not refused");
  } catch (const kimberlite::OffsetMismatchError &refused) {
    std::cout << "refused: the next offset is " << refused.value() << ", not " << info.next_offset
              << "\n";
  }
  const auto history = client.query("SELECT COUNT(*) FROM contacts").as<std::int64_t>();
  std::cout << "history: " << history.at(0) << " events, all still there\n";
}

int main(int argc, char **argv) {
  return run([&] { keep_contacts(options_of(argc, argv)); });
}
